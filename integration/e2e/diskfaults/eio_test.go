package diskfaults

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// denyWithEIO is FAN_DENY_ERRNO(EIO) in linux/fanotify.h.
const denyWithEIO = unix.FAN_DENY | uint32(unix.EIO)<<24

// failReads makes the kernel fail each read of a file with EIO, until lift is called. Like a bad sector,
// that follows the file through a rename, and ends when the file is replaced. Descriptors that are open
// already may keep working, like a page cache. It uses fanotify, and needs root and Linux 6.14.
func failReads(file string) (lift func(), err error) {
	fd, err := unix.FanotifyInit(unix.FAN_CLASS_PRE_CONTENT|unix.FAN_CLOEXEC|unix.FAN_NONBLOCK,
		unix.O_RDONLY|unix.O_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("fanotify_init: %w", err)
	}
	group := os.NewFile(uintptr(fd), "fanotify")
	if err := unix.FanotifyMark(fd, unix.FAN_MARK_ADD, unix.FAN_ACCESS_PERM, unix.AT_FDCWD, file); err != nil {
		return nil, errors.Join(fmt.Errorf("fanotify_mark: %w", err), group.Close())
	}
	var denying sync.WaitGroup
	denying.Go(func() {
		defer group.Close() // allows the reads that are waiting
		var event unix.FanotifyEventMetadata
		for binary.Read(group, binary.NativeEndian, &event) == nil {
			err := binary.Write(group, binary.NativeEndian, unix.FanotifyResponse{Fd: event.Fd, Response: denyWithEIO})
			// ENOENT: the reader was killed.
			if unix.Close(int(event.Fd)); err != nil && !errors.Is(err, unix.ENOENT) {
				return
			}
		}
	})
	return func() { group.Close(); denying.Wait() }, nil
}

// canFailReads returns why failReads doesn't work on this machine; nil if it does.
var canFailReads = sync.OnceValue(func() error {
	f, err := os.CreateTemp("/tmp", "kineshim-eio-")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = io.WriteString(f, "data")
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	lift, err := failReads(f.Name())
	if err != nil {
		return err
	}
	defer lift()
	if _, err := os.ReadFile(f.Name()); !errors.Is(err, syscall.EIO) {
		return fmt.Errorf("the kernel can't deny a read with EIO: the result is %v", err)
	}
	return nil
})
