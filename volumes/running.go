package volumes

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"kineshim/internal/fsutil"
)

// runningFile has a shared lock for each Operation that runs on this server.
const runningFile = "operation.lock"

// MarkOperation shows that an Operation runs here until the file is closed, also before it has a journal.
func (h Host) MarkOperation() (*os.File, error) {
	path, err := h.file("", runningFile, "")
	if err != nil {
		return nil, err
	}
	f, err := fsutil.OpenLock(path)
	if err != nil {
		return nil, err
	}

	if err := unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK}); err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w", path, err), f.Close())
	}
	return f, nil
}

// RunsOperation reports whether a restore, release or move is running on this server.
func (h Host) RunsOperation() (bool, error) {
	return fsutil.IsLocked(filepath.Join(h.StateDir, runningFile))
}
