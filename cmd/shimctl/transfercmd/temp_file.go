package transfercmd

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"syscall"

	"kineshim/internal/fsutil"
)

// copyDir holds temporary copies of all data. Unlike /tmp, it is reliably on disk.
func copyDir() string { return cmp.Or(os.Getenv("TMPDIR"), "/var/tmp") }

// explainNoCopy adds the remedy if no file can be created in copyDir.
func explainNoCopy(err error) error {
	return fmt.Errorf("%w: choose another directory for the temporary copy, for example: sudo TMPDIR=/other/disk shimctl",
		err)
}

// explainFullDisk adds the remedy if copyDir is full.
func explainFullDisk(err error) error {
	if errors.Is(err, syscall.ENOSPC) {
		return fmt.Errorf("%w in %s: choose a directory with more free space, for example: sudo TMPDIR=/other/disk shimctl",
			err, copyDir())
	}
	return err
}

// unnamedFile creates the file for a copy, which contains every Secret.
func unnamedFile() (*os.File, error) {
	f, err := fsutil.TempFile(copyDir())
	if err != nil {
		return nil, explainNoCopy(err)
	}
	return f, nil
}
