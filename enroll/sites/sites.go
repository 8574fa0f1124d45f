// Package sites reads, names and removes the clusters in a witness's data directory. Each cluster has
// a directory there, with its ID as the name. A running witness notices changes at its next rescan.
package sites

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"unicode"
	"unicode/utf8"

	"kineshim/internal/fsutil"
	"kineshim/raftwitness/member"
)

const (
	// nameFile has the site's name, on one line.
	nameFile = "site"
	// maxName is in characters. A name must fit into a table's column and a mail's subject.
	maxName = 40
	// LeavingSuffix marks the directory of a cluster whose removal has begun.
	LeavingSuffix = ".leaving"
)

// Site is a cluster that the witness has joined.
type Site struct {
	// Name is "" if the site has none.
	Cluster, Name string
	// Leaving means that its removal was interrupted.
	Leaving bool
}

func (s Site) String() string {
	if s.Name == "" {
		return "cluster " + s.Cluster
	}
	return fmt.Sprintf("%s (cluster %s)", s.Name, s.Cluster)
}

// Is reports whether the text is the site's name or its cluster ID.
func (s Site) Is(text string) bool {
	return text == s.Cluster || strings.EqualFold(text, cmp.Or(s.Name, s.Cluster))
}

// List returns the sites, including those with damaged files.
func List(dataDir string) ([]Site, error) {
	entries, err := os.ReadDir(dataDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	var all []Site
	for _, e := range entries {
		cluster, leaving := strings.CutSuffix(e.Name(), LeavingSuffix)
		if !e.IsDir() || !member.IsClusterID(cluster) {
			continue
		}
		if len(all) > 0 && all[len(all)-1].Cluster == cluster { // it has joined again, after an interrupted removal
			continue
		}

		dir := filepath.Join(dataDir, e.Name())
		_, err := member.LoadIdentity(dir)
		if leaving || !errors.Is(err, member.ErrNotEnrolled) || member.HasRaftLog(dir) {
			name, _ := ReadName(dir) // the service logs the error, and the ID still selects the site
			all = append(all, Site{Cluster: cluster, Name: name, Leaving: leaving})
		}
	}
	return all, nil
}

// Find returns the site with this name or cluster ID.
func Find(all []Site, text string) (Site, error) {
	var found []Site
	for _, s := range all {
		if s.Is(text) {
			found = append(found, s)
		}
	}

	if len(found) == 0 {
		return Site{}, fmt.Errorf("this witness has no site %q: raftwitness status lists the names and cluster IDs", text)
	}
	if last := found[len(found)-1]; last.Cluster != found[0].Cluster {
		return Site{}, fmt.Errorf("%s and %s have the same name: use the cluster ID", found[0], last)
	}
	return found[0], nil
}

// ReadName returns the name in a cluster's directory; "" if it has none.
func ReadName(dir string) (string, error) {
	path := filepath.Join(dir, nameFile)
	content, err := fsutil.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}

	name := strings.TrimSpace(string(content))
	if err := validate(name); err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return name, nil
}

func validate(name string) error {
	printable := utf8.ValidString(name) && !strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) })

	switch {
	case name == "", utf8.RuneCountInString(name) > maxName, !printable:
		return fmt.Errorf("a site's name must have 1 to %d printable characters", maxName)
	case name != strings.TrimSpace(name), strings.HasPrefix(name, "-"):
		return errors.New("a site's name must not begin with a hyphen, or begin or end with a space")
	case member.IsClusterID(name):
		return errors.New("a site's name must not look like a cluster ID")
	}
	return nil
}

// CheckName returns an error unless the cluster may have this name.
func CheckName(dataDir, cluster, name string) error {
	if err := validate(name); err != nil {
		return err
	}
	all, err := List(dataDir)
	if err != nil {
		return err
	}

	for _, s := range all {
		if s.Cluster != cluster && s.Is(name) {
			return fmt.Errorf("%s already has this name: choose another, or run raftwitness rename %s NAME", s, s.Cluster)
		}
	}
	return nil
}

// SetName names a cluster that the witness has joined.
func SetName(dataDir, cluster, name string) error {
	if err := CheckName(dataDir, cluster, name); err != nil {
		return err
	}

	// The service must be able to read what root writes. The data directory keeps other users out.
	return fsutil.WriteDurably(filepath.Join(dataDir, cluster, nameFile), []byte(name+"\n"), 0o644)
}

// Remove deletes a site's files, after stopVoter has returned. An interrupted call can be repeated.
//
// It renames the directory first, so that no voter ever starts from a part of the files.
func Remove(dataDir string, s Site, stopVoter func() error) error {
	dir := filepath.Join(dataDir, s.Cluster)
	leaving := dir + LeavingSuffix

	if !s.Leaving {
		if err := os.RemoveAll(leaving); err != nil { // from an earlier membership
			return err
		}
		if err := os.Rename(dir, leaving); err != nil {
			return err
		}
	}
	if err := fsutil.SyncDir(dataDir); err != nil {
		return err
	}
	if err := stopVoter(); err != nil {
		return err
	}

	// The voter may have created its directory again, for a snapshot.
	return errors.Join(os.RemoveAll(dir), os.RemoveAll(leaving))
}
