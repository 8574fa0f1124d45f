package fsutil

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// ErrLocked is TryLock's error for a file that is already locked.
var ErrLocked = errors.New("another process holds the lock")

// lockPoll is how often Lock tries. A blocking flock can't be canceled.
const lockPoll = 20 * time.Millisecond

// TryLock takes an exclusive flock on a file or directory, without waiting. Closing it releases the lock.
func TryLock(f *os.File) error {
	err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return ErrLocked
	}
	return os.NewSyscallError("flock", err)
}

// Lock is TryLock, but waits for the lock. If that is still held when ctx is done, it returns ctx's cause.
func Lock(ctx context.Context, f *os.File) error {
	for {
		if err := TryLock(f); !errors.Is(err, ErrLocked) {
			return err
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		time.Sleep(lockPoll)
	}
}

// IsLocked reports whether anyone holds an fcntl lock on a file, which needn't exist. It takes no lock.
func IsLocked(path string) (bool, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer f.Close()

	lock := unix.Flock_t{Type: unix.F_WRLCK}
	if err := unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &lock); err != nil {
		return false, &fs.PathError{Op: "test the lock on", Path: path, Err: err}
	}
	return lock.Type != unix.F_UNLCK, nil
}
