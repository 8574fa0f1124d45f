package landlock

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"kineshim/testkit/testenv"
)

// silentMount mounts a file system that never responds, like a file server that is down. It is
// visible to the calling thread only, and gone after stop.
func silentMount(t *testing.T, at string) (stop func(), err error) {
	if err := errors.Join(unix.Unshare(unix.CLONE_FS|unix.CLONE_NEWNS),
		unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "")); err != nil {
		return nil, err
	}
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	if err := unix.Mount("silent", at, "fuse", 0,
		fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", fd)); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	if err := answerInit(fd); err != nil {
		t.Errorf("FUSE_INIT: %v", err)
	}
	return func() { unix.Close(fd) }, nil // fails the requests that wait
}

// answerInit answers the request that mounting has queued.
func answerInit(fd int) error {
	request := make([]byte, 1<<20)
	n, err := unix.Read(fd, request)
	if err != nil {
		return err
	}
	const header, opInit = 40, 26
	if n < header || binary.NativeEndian.Uint32(request[4:]) != opInit {
		return fmt.Errorf("the first request is %x", request[:n])
	}
	answer := make([]byte, 16+64) // fuse_out_header and fuse_init_out
	binary.NativeEndian.PutUint32(answer, uint32(len(answer)))
	copy(answer[8:], request[8:16]) // which request
	binary.NativeEndian.PutUint32(answer[16:], 7)
	binary.NativeEndian.PutUint32(answer[20:], 31)
	binary.NativeEndian.PutUint32(answer[36:], 4096)
	_, err = unix.Write(fd, answer)
	return err
}

// A backup server is down, and its file system is mounted beside a directory above the data.
// PostgreSQL must start anyway.
func TestHide_IgnoresDeadFileServer(t *testing.T) {
	if !Supported() {
		t.Skip(ErrUnsupported)
	}
	testenv.RootWith(t, testenv.SysAdmin)
	base := t.TempDir()
	dir, backup := filepath.Join(base, "lib", "data"), filepath.Join(base, "backup")
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.Mkdir(backup, 0o755)); err != nil {
		t.Fatal(err)
	}
	mounted, done := make(chan func(), 1), make(chan error, 1)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread exits with this goroutine
		stop, err := silentMount(t, backup)
		mounted <- stop
		if err == nil {
			err = errors.Join(unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), Hide(dir, nil))
		}
		done <- err
	}()
	stop := <-mounted
	if stop == nil {
		t.Skipf("needs a kernel with FUSE: %v", <-done)
	}
	select {
	case err := <-done:
		if err != nil {
			t.Error(err)
		}
		stop()
	case <-time.After(10 * time.Second):
		t.Error("it waits for the file server")
		stop()
		<-done
	}
}
