package volumes

import (
	"errors"
	"fmt"
	"time"
)

// Entry is what is known about a claim's backups. It is a stored format.
type Entry struct {
	Claim
	// Source is ahead of Last.Source between a restore and the next backup.
	Source Source `json:"source"`
	// Origin is zero for a claim's first source, and if an older release has written the entry.
	Origin Origin `json:"origin,omitzero"`
	// Last is nil before the first backup.
	Last *Backup `json:"last,omitempty"`
	Outcome
}

// Outcome is that of the last attempt to back up a volume.
type Outcome struct {
	// Problem is its error. Warning says what a successful backup lacks.
	Problem string `json:"problem,omitempty"`
	Warning string `json:"warning,omitempty"`
	// UnusedAt is its time, if it ended with ErrUnused.
	UnusedAt time.Time `json:"unusedAt,omitzero"`
}

// Entry returns what the backup proves.
func (b Backup) Entry() Entry { return Entry{Claim: b.Claim, Source: b.Source, Last: &b} }

// Merge takes the later source and the later backup, so stale knowledge is harmless.
func (e *Entry) Merge(other Entry) {
	if e.UID == "" {
		e.Claim = other.Claim
	}
	if other.Source.Generation > e.Source.Generation {
		e.Source = other.Source
		e.Origin = other.Origin
		e.Outcome = other.Outcome
	}
	if other.Source.Generation == e.Source.Generation && e.Origin.Operation == "" {
		e.Origin = other.Origin
	}

	if other.Last != nil && (e.Last == nil || Compare(*other.Last, *e.Last) > 0) {
		e.Last = other.Last
	}
	if e.Last != nil && e.Last.Generation == e.Source.Generation {
		e.Source = e.Last.Source
	}
}

// Catalog has entries by the UID of their claim. The claim may have been deleted.
type Catalog map[string]Entry

// Add merges an entry into the catalog.
func (c Catalog) Add(e Entry) {
	merged, found := c[e.UID]
	if !found {
		merged = e
	}
	merged.Merge(e)
	c[e.UID] = merged
}

// NextGeneration returns the generation for a restore or release. The clock only orders two of them that
// couldn't know of each other.
func (e Entry) NextGeneration(now time.Time) int64 { return max(e.Source.Generation+1, now.Unix()) }

// Is reports whether both are the same directory, which may have been renamed.
func (s Source) Is(other Source) bool {
	return s.Server == other.Server && s.Directory == other.Directory
}

// ErrUnused means that a volume has no files, which is no failure: it may be new, or a drained queue. But
// it may also lack its disk, so it neither becomes the claim's source nor supersedes a backup.
var ErrUnused = errors.New("it has no files")

// Remedy says what to do if the claim's directory is missing or blocked.
func (c Claim) Remedy() string { return c.remedyWithoutFiles("the volume's server") }

// Remedy is Claim.Remedy, with the server's name.
func (v Volume) Remedy() string { return v.remedyWithoutFiles(v.Server) }

func (c Claim) remedyWithoutFiles(server string) string {
	return fmt.Sprintf("Mount its disk, or run sudo shimctl volumes restore %s on %s. "+
		"To do without its backup, run sudo shimctl volumes release %[1]s on %[2]s", c.Ref(), server)
}

// RemedyFor says what to do if the claim is bound to a directory that isn't its source. Advice that
// keeps existing files comes first, because they may be newer than the backup.
func (e Entry) RemedyFor(found Source, hasFiles bool) string {
	remedy := e.remedyWithoutFiles(found.Server)
	if hasFiles {
		remedy = fmt.Sprintf("If this directory has the right files, as after a copy, keep them: "+
			"run sudo shimctl volumes release %s on %s. If not, mount the right disk, or replace them with the backup: "+
			"run sudo shimctl volumes restore %[1]s on %[2]s", e.Ref(), found.Server)
	}

	// A server that was only renamed still has the source's directory.
	if e.Source.Server != found.Server && e.Source.Directory != found.Directory {
		return fmt.Sprintf("If %s still has the current files, run sudo shimctl volumes release %s there, "+
			"and nothing else. %s", e.Source.Server, e.Ref(), remedy)
	}
	return remedy
}

// Admit decides whether a backup that is about to be made may supersede the last one, and numbers it.
func (e Entry) Admit(b Backup) (Backup, error) {
	// A restore or a release is the operator's consent to the directory's content. A move isn't.
	protected := e.Last != nil && (e.Last.Generation == e.Source.Generation || e.Origin.Operation == Move)
	neverHadFiles := e.Source.Generation == 0 || (e.Last == nil && e.Origin.Operation == Move)

	switch {
	case neverHadFiles && b.Files == 0:
		return b, ErrUnused
	case e.Source.Generation > 0 && !e.Source.Is(b.Source):
		return b, fmt.Errorf("%s isn't the directory that had the claim's files on %s. %s",
			b.Path, e.Source.Server, e.RemedyFor(b.Source, b.Files > 0))
	case b.Files == 0 && protected && e.Last.Files > 0:
		return b, fmt.Errorf("%w, so its last backup is kept. If it should be empty, "+
			"run sudo shimctl volumes release %s on %s", ErrUnused, b.Ref(), b.Server)
	}
	b.Generation = max(e.Source.Generation, 1)
	b.Sequence = 1
	if e.Last != nil {
		b.Sequence += e.Last.Sequence
	}
	return b, nil
}
