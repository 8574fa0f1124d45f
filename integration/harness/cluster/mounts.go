package cluster

import (
	"fmt"
	"os/exec"
	"runtime"
	"sync"

	"golang.org/x/sys/unix"
)

// Mount shows a node the directory Source in place of Target.
type Mount struct{ Source, Target string }

// enterMounts moves the calling thread to a new mount namespace with the mounts, if there are any.
func enterMounts(mounts []Mount) error {
	if len(mounts) == 0 {
		return nil
	}
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return fmt.Errorf("create a mount namespace: %w", err)
	}
	// Otherwise the mounts would propagate to the rest of the machine.
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}
	for _, m := range mounts {
		if err := unix.Mount(m.Source, m.Target, "", unix.MS_BIND, ""); err != nil {
			return fmt.Errorf("mount %s on %s: %w", m.Source, m.Target, err)
		}
	}
	return nil
}

// outputWithMounts is CombinedOutput for a command that sees the mounts.
func outputWithMounts(cmd *exec.Cmd, mounts []Mount) (out []byte, err error) {
	if len(mounts) == 0 {
		return cmd.CombinedOutput()
	}
	var running sync.WaitGroup
	running.Go(func() {
		runtime.LockOSThread() // never unlocked: the thread exits with the goroutine
		err = enterMounts(mounts)
		if err == nil {
			out, err = cmd.CombinedOutput()
		}
	})
	running.Wait()
	return out, err
}
