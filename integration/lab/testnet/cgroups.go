package testnet

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/prometheus/procfs"

	"kineshim/testkit/program"
)

// ownControllers are the cgroup v1 controllers that containers need. CPU and memory aren't among
// them, so that hosts stay within the limits of the process that started them.
var ownControllers = []string{"devices", "freezer", "pids"}

// hierarchies returns the mount points of cgroup v2, which is the first, and of ownControllers.
func hierarchies() ([]string, error) {
	mounts, err := procfs.GetMounts()
	var all []string
	for _, m := range mounts {
		if m.FSType == "cgroup2" {
			all = slices.Insert(all, 0, m.MountPoint)
		} else if m.FSType == "cgroup" && slices.Contains(ownControllers, filepath.Base(m.MountPoint)) {
			all = append(all, m.MountPoint)
		}
	}
	return all, err
}

// NewCgroups returns empty cgroups for a host that boots systemd, the one of cgroup v2 first. They
// replace those of its last boot, and are removed with the network.
func (s *Network) NewCgroups(host string) ([]string, error) {
	dirs, err := hierarchies()
	err = errors.Join(err, removeCgroups(s.namespace(host)))
	for i := range dirs {
		dirs[i] = filepath.Join(dirs[i], s.namespace(host))
		err = errors.Join(err, os.Mkdir(dirs[i], 0o755))
	}
	return dirs, err
}

// Kill kills a host's processes, including frozen ones.
func (s *Network) Kill(host string, within time.Duration) error {
	return kill(s.namespace(host), func() []int { return s.PIDs(host) }, within)
}

// kill kills the listed processes, and thaws the top-level cgroups that match a pattern, because
// cgroup v1's freezer delays even SIGKILL.
func kill(pattern string, list func() []int, within time.Duration) error {
	return program.KillAll(func() []int {
		pids := list()
		thaw(filepath.Join("/sys/fs/cgroup/freezer", pattern))
		return pids
	}, within)
}

func thaw(pattern string) {
	states, _ := filepath.Glob(filepath.Join(pattern, "freezer.state")) // the pattern is well formed
	for _, state := range states {
		_ = os.WriteFile(state, []byte("THAWED"), 0o644) // the cgroup may be gone
	}
	if len(states) > 0 {
		thaw(filepath.Join(pattern, "*"))
	}
}

// removeCgroups removes the top-level cgroups that match a pattern. Their processes have been
// killed, but may take a moment to leave.
func removeCgroups(pattern string) error {
	roots, err := hierarchies()
	for _, root := range roots {
		dirs, _ := filepath.Glob(filepath.Join(root, pattern)) // the pattern is well formed
		for _, dir := range dirs {
			for end := time.Now().Add(goneWithin); removeCgroup(dir) != nil; time.Sleep(20 * time.Millisecond) {
				if time.Now().After(end) {
					return removeCgroup(dir)
				}
			}
		}
	}
	return err
}

func removeCgroup(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if e.IsDir() {
			err = errors.Join(err, removeCgroup(filepath.Join(dir, e.Name())))
		}
	}
	if err == nil {
		err = os.Remove(dir)
	}
	if errors.Is(err, fs.ErrNotExist) { // another lab has swept it
		return nil
	}
	return err
}
