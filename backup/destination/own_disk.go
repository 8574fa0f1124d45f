package destination

import (
	"path/filepath"
	"syscall"
	"time"
)

// statTimeout is only exceeded by a network file system.
const statTimeout = 5 * time.Second

// OnOwnDisk reports whether a destination is a directory that is, or would be created, on the root
// file system or on that of the data directory.
func OnOwnDisk(to, dataDir string) bool {
	if !filepath.IsAbs(to) {
		return false
	}
	own := make(chan bool, 1)
	go func() { own <- device(to) == device("/") || device(to) == device(dataDir) }() // a dead mount blocks it
	select {
	case is := <-own:
		return is
	case <-time.After(statTimeout):
		return false
	}
}

// device returns the file system of a path, or of its nearest parent that exists.
func device(path string) uint64 {
	var s syscall.Stat_t
	for syscall.Stat(path, &s) != nil && path != filepath.Dir(path) {
		path = filepath.Dir(path)
	}
	return s.Dev
}
