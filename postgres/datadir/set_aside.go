package datadir

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"kineshim/postgres/statedir"
)

// NextSetAside returns a new path for a data directory that may have the only good copy of an
// application's data. Nothing deletes what is moved there.
func (b *Builder) NextSetAside() string {
	return b.cfg.DataDir + statedir.KeptSuffix + time.Now().UTC().Format("20060102T150405.000Z")
}

// ListSetAside returns the paths of those directories, the oldest first.
func (b *Builder) ListSetAside() (paths []string, err error) {
	parent, name := filepath.Split(b.cfg.DataDir)
	entries, err := os.ReadDir(parent)
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), name+statedir.KeptSuffix) {
			paths = append(paths, filepath.Join(parent, entry.Name()))
		}
	}
	return paths, err
}

// SetPreviousAside saves the directory that a clone has replaced from DiscardPrevious, if there is one.
func (b *Builder) SetPreviousAside() error {
	if !b.hasPrevious() {
		return nil
	}
	to := b.NextSetAside()
	if err := os.Rename(b.previousDir(), to); err != nil {
		return fmt.Errorf("set the previous data directory aside: %w", err)
	}
	b.log.Warn("the old data directory is kept", "dir", to)
	return statedir.SyncDir(filepath.Dir(to))
}
