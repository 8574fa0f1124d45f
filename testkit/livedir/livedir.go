// Package livedir lists and copies a directory while a running program may write to it.
//
// A plain walk fails when a temporary file is renamed under it, and a plain copy may mix files from
// different moments, which no crash does.
package livedir

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"time"
)

// attempts limits how often a listing or a copy starts again. There is no pause between them, so
// that no time passes under testing/synctest.
const attempts = 1000

// Entry describes a file or a directory.
type Entry struct {
	Modified string
	// Size and Checksum are those of a regular file's content.
	Size     int
	Checksum uint32
}

// List returns dir and everything below it, by path.
func List(dir string) (map[string]Entry, error) {
	if _, err := os.Stat(dir); err != nil {
		return nil, err
	}
	for attempt := 1; ; attempt++ {
		entries, err := walk(dir)
		if !errors.Is(err, fs.ErrNotExist) || attempt == attempts {
			return entries, err
		}
	}
}

func walk(dir string) (map[string]Entry, error) {
	entries := map[string]Entry{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		var content []byte
		if d.Type().IsRegular() {
			content, err = os.ReadFile(path)
		}
		entries[path] = Entry{info.ModTime().Format(time.RFC3339Nano), len(content), crc32.ChecksumIEEE(content)}
		return err
	})
	return entries, err
}

// Copy replaces to with the files that from has at one moment. Like os.CopyFS, it doesn't keep
// owners or permissions, and fails on a socket.
func Copy(to, from string) error {
	return copyWith(to, from, func() error { return os.CopyFS(to, os.DirFS(from)) })
}

// Archive is Copy with cp -a, which keeps all of these.
func Archive(to, from string) error {
	return copyWith(to, from, func() error {
		if out, err := exec.Command("cp", "-a", from, to).CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

// copyWith repeats a copy until from stays the same from its beginning to its end.
func copyWith(to, from string, copyAll func() error) error {
	for range attempts {
		before, err := List(from)
		if err != nil {
			return err
		}
		if err := os.RemoveAll(to); err != nil {
			return err
		}
		copyErr := copyAll()
		after, err := List(from)
		if err != nil {
			return err
		}
		if maps.Equal(before, after) {
			return copyErr
		}
	}
	return fmt.Errorf("%s changed during each of %d attempts to copy it", from, attempts)
}
