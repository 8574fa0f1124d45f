package fsutil

import (
	"errors"
	"os"
)

// TempFile creates a file in dir, or in os.TempDir if that is "". The file is unlinked, so it
// disappears when it is closed, however the process exits.
func TempFile(dir string) (*os.File, error) {
	f, err := os.CreateTemp(dir, ".kineshim-") // not every file system has O_TMPFILE
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
