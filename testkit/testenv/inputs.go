package testenv

import (
	"io/fs"
	"path/filepath"
	"sync"
)

// inputs has the paths that this process has already passed to DependOn.
var inputs sync.Map

// DependOn makes a cached test result expire when one of these files or directory trees changes.
// go test records only what the test's own process opens while the tests run. So call it from a test
// that lets another program, such as a shell or go, read files of this module.
func DependOn(paths ...string) error {
	for _, path := range paths {
		path, err := filepath.Abs(path)
		if err != nil {
			return err
		}
		if _, isKnown := inputs.LoadOrStore(path, true); isKnown {
			continue
		}

		// For a directory that was read, go test compares the size and time of each entry.
		err = filepath.WalkDir(path, func(name string, _ fs.DirEntry, err error) error {
			if name != path {
				return nil // a running cluster's directories may be private, or vanish
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}
