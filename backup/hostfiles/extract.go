package hostfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"kineshim/internal/fsutil"
)

// Servers has each server's copy, by its name. One that comes from a backup is untrusted: the old
// cluster's daemon could have chosen any names.
type Servers map[string]Copy

// Extract replaces dir with a private directory that has each file at SERVER/PATH, and returns those
// that it has written. It continues after a file has failed.
func (s Servers) Extract(dir string) (written Servers, _ error) {
	if err := recreate(dir); err != nil {
		return nil, err
	}

	written = Servers{}
	var failures []error
	for server, c := range s {
		files := map[string][]byte{}
		for path, content := range c.Files {
			if err := extractFile(dir, server, path, content); err != nil {
				failures = append(failures, fmt.Errorf("extract %.100q of %.100q: %w", path, server, err))
				continue
			}
			files[path] = content
		}
		written[server] = Copy{Files: files}
	}
	return written, errors.Join(failures...)
}

// recreate leaves no link or file of an earlier attempt, which may have read another backup.
func recreate(dir string) error {
	if err := fsutil.MkdirAll(filepath.Dir(dir), 0o750); err != nil {
		return err
	}
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	return os.Mkdir(dir, 0o700)
}

func extractFile(dir, server, path string, content []byte) error {
	name := server + path
	inOwnDirectory := !strings.Contains(server, "/") && filepath.IsAbs(path) && fs.ValidPath(name)
	if !inOwnDirectory || strings.ContainsFunc(name, unicode.IsControl) {
		return errors.New("invalid name")
	}

	target := filepath.Join(dir, name)
	if err := fsutil.MkdirAll(filepath.Dir(target), 0o700); err != nil {
		return err
	}
	return fsutil.WriteDurably(target, content, 0o600)
}

// List returns an indented line for each file, which says if the other server's is different.
func (s Servers) List() string {
	var b strings.Builder
	for _, server := range slices.Sorted(maps.Keys(s)) {
		var differing []string
		for _, other := range s {
			differing = append(differing, s[server].Diff(other)...)
		}

		for _, path := range slices.Sorted(maps.Keys(s[server].Files)) {
			b.WriteString("  " + server + path)
			if slices.Contains(differing, path) {
				b.WriteString("  (not the same on both servers)")
			}
			b.WriteString("\n")
		}
	}
	return b.String()
}

// Warnings says which files a recovery lacks.
func (s Servers) Warnings() (all []string) {
	for _, server := range slices.Sorted(maps.Keys(s)) {
		if len(s) == 1 {
			all = append(all, fmt.Sprintf("the backup has the configuration files of %s, but not of the other server", server))
		}
		for _, omission := range s[server].Omissions() {
			all = append(all, fmt.Sprintf("the backup lacks %s's %s", server, omission))
		}
	}
	return all
}
