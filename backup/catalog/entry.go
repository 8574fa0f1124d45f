// Package catalog works out, from the names of a destination's objects alone, which moments can be
// restored and which objects can be deleted. It is pure.
package catalog

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Kind is what an object contains.
type Kind string

const (
	// Snapshot has all keys at the revision Through.
	Snapshot Kind = "snapshot"
	// Changes has the revisions after After, up to Through.
	Changes Kind = "changes"
	// Config has what a new cluster needs besides the keys. Through is the revision at that time.
	Config Kind = "config"
	// Database is a dump of an application database. Through is as for Config. After is BeforeRestore, or 0.
	Database Kind = "database"
	// Verified is empty. It records that Through was restored correctly, from the snapshot at After.
	Verified Kind = "verified"
	// Origin is empty. It records a parent of the history; see origin.go.
	Origin Kind = "origin"
	// Settings has those of a database and its role, for the dump with the same time.
	Settings Kind = "settings"
	// Loaded is empty. It records the Outcome, in After, of loading the dump whose time in Unix
	// milliseconds is Through.
	Loaded Kind = "loaded"
	// Unreadable stands for the unknown content of a folder that can't be listed.
	Unreadable Kind = "unreadable"
)

// History is a sequence of revisions of one cluster. A restore or a forced promotion begins a new
// one; see also branch.go. It is the name of a folder.
type History string

// HistoryOf returns the history with that lineage ID.
func HistoryOf(cluster string, lineage int64) History {
	return History(fmt.Sprintf("%s-%016x", cluster, uint64(lineage)))
}

// Cluster returns the cluster's ID.
func (h History) Cluster() string {
	cluster, _, _ := strings.Cut(string(h), "-")
	return cluster
}

// NameAt returns how the names of the history's objects of a time begin. They sort by their times.
func (h History) NameAt(t time.Time) string { return string(h) + "/" + t.UTC().Format(timeLayout) }

// Entry is an object. All but its size is in its name.
type Entry struct {
	History History
	Kind    Kind
	// Time is when the content was current, to the millisecond; not when it was uploaded.
	Time           time.Time
	After, Through int64
	// ID is random, so that two writers never choose the same name.
	ID string
	// Database is the name of a dump's database. In an Origin, it has the cause and the parent.
	Database string
	Size     int64
}

const timeLayout = "20060102T150405.000Z"

var entryName = regexp.MustCompile(`^([0-9a-f]+-[0-9a-f]{16})/(\d{8}T\d{6}\.\d{3}Z)_` +
	`(snapshot|changes|config|database|verified|origin|settings|loaded)` +
	`_(\d{1,18})_(\d{1,18})_([a-z2-7]{8})(?:_([\w-]+))?\.zst\.age$`)

// unreadableName is how a store lists such a folder.
var unreadableName = regexp.MustCompile(`^[0-9a-f]+-[0-9a-f]{16}/$`)

// Name returns the object's name in the destination.
func (e Entry) Name() string {
	name := fmt.Sprintf("%s_%s_%d_%d_%s", e.History.NameAt(e.Time), e.Kind, e.After, e.Through, e.ID)
	if e.Database != "" {
		name += "_" + e.Database
	}
	return name + ".zst.age"
}

// Parse returns false for an object that isn't ours.
func Parse(name string, size int64) (Entry, bool) {
	if unreadableName.MatchString(name) {
		return Entry{History: History(strings.TrimSuffix(name, "/")), Kind: Unreadable}, true
	}
	m := entryName.FindStringSubmatch(name)
	if m == nil {
		return Entry{}, false
	}
	e := Entry{History: History(m[1]), Kind: Kind(m[3]), ID: m[6], Database: m[7], Size: size}
	// What doesn't parse gives another name.
	e.Time, _ = time.Parse(timeLayout, m[2])
	e.After, _ = strconv.ParseInt(m[4], 10, 64)
	e.Through, _ = strconv.ParseInt(m[5], 10, 64)
	return e, e.Name() == name
}

// isData reports whether the object has keys.
func (e Entry) isData() bool { return e.Kind == Snapshot || e.Kind == Changes }
