// Package hostfiles copies the configuration files that an operator needs to rebuild a server, and
// extracts them from a backup. Root does both. backup/backupconfig keeps the copies in between.
package hostfiles

import (
	"bytes"
	"maps"
	"slices"
)

// Copy has one server's files, with their secrets. It is a stored format, so fields may only be added.
type Copy struct {
	// Files has each file's content, by its absolute path.
	Files map[string][]byte `json:"files,omitempty"`
	// Skipped has the reason for each file that exists, but wasn't copied.
	Skipped map[string]string `json:"skipped,omitempty"`
}

// Diff returns the sorted paths of the files that differ, or that only one of the copies has.
func (c Copy) Diff(other Copy) (paths []string) {
	for path, content := range c.Files {
		if theirs, ok := other.Files[path]; !ok || !bytes.Equal(content, theirs) {
			paths = append(paths, path)
		}
	}
	for path := range other.Files {
		if _, ok := c.Files[path]; !ok {
			paths = append(paths, path)
		}
	}

	slices.Sort(paths)
	return paths
}

// Omissions names each skipped file with its reason.
func (c Copy) Omissions() (all []string) {
	for _, path := range slices.Sorted(maps.Keys(c.Skipped)) {
		all = append(all, path+": "+c.Skipped[path])
	}
	return all
}
