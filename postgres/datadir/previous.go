package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"kineshim/internal/disk"
	"kineshim/postgres"
	"kineshim/postgres/statedir"
)

func (b *Builder) previousDir() string { return b.cfg.DataDir + statedir.PreviousSuffix }

func (b *Builder) hasPrevious() bool {
	_, err := os.Lstat(b.previousDir())
	return err == nil
}

// keepsPrevious reports whether the data directory is kept when the finished copy replaces it. If
// one is kept already, the data directory is a clone that was never verified, so the older one stays.
func (b *Builder) keepsPrevious(old postgres.DataState) bool {
	if there, err := statedir.Exists(b.cfg.DataDir); err != nil || !there || b.hasPrevious() {
		return false
	}
	if len(old.Damage) > 0 { // the verdict may be wrong, or the copy worse
		return true
	}
	usage, err := b.dir.Space(filepath.Dir(b.cfg.DataDir))
	return err == nil && disk.Of(usage).Roomy
}

// DiscardPrevious removes the data directory that Clone has replaced and kept. It is cheap if there
// is none, and doesn't take the operation lock.
func (b *Builder) DiscardPrevious() error {
	// Renamed first, so that a partly removed directory is never mistaken for a copy.
	gone := b.previousDir() + goneSuffix
	err := os.RemoveAll(gone)
	if err == nil && b.hasPrevious() {
		b.log.Info("removing the previous data directory", "dir", b.previousDir())
		if err = os.Rename(b.previousDir(), gone); err == nil {
			err = errors.Join(statedir.SyncDir(filepath.Dir(gone)), os.RemoveAll(gone))
		}
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove the previous data directory: %w", err)
	}
	return nil
}
