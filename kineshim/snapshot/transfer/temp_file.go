package transfer

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"syscall"

	"kineshim/internal/fsutil"
)

// TempDir holds temporary copies of all data. Unlike /tmp, it is reliably on disk.
func TempDir() string { return cmp.Or(os.Getenv("TMPDIR"), "/var/tmp") }

// explainNoCopy adds the remedy if no file can be created in TempDir.
func explainNoCopy(err error) error {
	return fmt.Errorf("%w: choose another directory for the temporary copy, for example: sudo TMPDIR=/other/disk shimctl",
		err)
}

// ExplainFullDisk adds the remedy if TempDir is full.
func ExplainFullDisk(err error) error {
	if errors.Is(err, syscall.ENOSPC) {
		return fmt.Errorf("%w in %s: choose a directory with more free space, for example: sudo TMPDIR=/other/disk shimctl",
			err, TempDir())
	}
	return err
}

// TempFile creates the file for a copy, which contains every Secret.
func TempFile() (*os.File, error) {
	f, err := fsutil.TempFile(TempDir())
	if err != nil {
		return nil, explainNoCopy(err)
	}
	return f, nil
}
