// Package freezer pauses pods with the cgroup freezer, v1 or v2, for a limited time.
package freezer

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

const mountPoint = "/sys/fs/cgroup"

// version has a freezer's files and values. A cgroup is frozen once its status file contains done.
type version struct{ control, freeze, thaw, status, done string }

var (
	v1 = version{"freezer.state", "FROZEN", "THAWED", "freezer.state", "FROZEN"}
	v2 = version{"cgroup.freeze", "1", "0", "cgroup.events", "frozen 1"}
)

// Cgroup is the directory of a pod's cgroup. Freezing it also freezes containers that start later.
type Cgroup string

// Find returns the cgroups of those pods that have processes, in a stable order.
func Find(podUIDs []string) ([]Cgroup, error) {
	roots := []string{mountPoint + "/freezer", mountPoint + "/unified"}
	if _, err := os.Stat(mountPoint + "/cgroup.controllers"); err == nil {
		roots = []string{mountPoint}
	}
	missing := slices.Clone(podUIDs)
	var found []Cgroup
	for _, root := range roots {
		err := walk(root, func(dir string) error {
			if len(missing) == 0 {
				return fs.SkipAll
			}
			owns := func(uid string) bool { return isPod(filepath.Base(dir), uid) }
			if !slices.ContainsFunc(missing, owns) {
				return nil
			}
			pids, err := Cgroup(dir).Processes()
			if len(pids) > 0 {
				found = append(found, Cgroup(dir))
				missing = slices.DeleteFunc(missing, owns)
			}
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("find the pods' cgroups: %w", err)
		}
	}
	return found, nil
}

// isPod knows the names that the kubelet's cgroupfs and systemd drivers give to a pod's cgroup.
func isPod(name, uid string) bool {
	return name == "pod"+uid || strings.HasSuffix(name, "-pod"+strings.ReplaceAll(uid, "-", "_")+".slice")
}

// Processes returns the PIDs in the cgroup and below it.
func (c Cgroup) Processes() (pids []string, err error) {
	err = walk(string(c), func(dir string) error {
		list, err := os.ReadFile(dir + "/cgroup.procs")
		if errors.Is(err, syscall.EOPNOTSUPP) {
			return nil // a threaded cgroup, whose parent lists its processes
		}
		pids = append(pids, strings.Fields(string(list))...)
		return err
	})
	return pids, err
}

func walk(root string, visit func(dir string) error) error {
	return filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() {
			err = visit(path)
		}
		return unlessRemoved(err)
	})
}

// unlessRemoved drops the errors that mean that a cgroup no longer exists.
func unlessRemoved(err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENODEV) {
		return nil
	}
	return err
}

func (c Cgroup) version() version {
	if strings.HasPrefix(string(c), mountPoint+"/freezer/") {
		return v1
	}
	return v2
}

func (c Cgroup) controlFile() string { return filepath.Join(string(c), c.version().control) }

func (c Cgroup) thaw() error {
	f, err := os.OpenFile(c.controlFile(), os.O_WRONLY, 0)
	if err != nil {
		return unlessRemoved(err)
	}
	_, err = f.WriteString(c.version().thaw)
	return errors.Join(unlessRemoved(err), f.Close())
}

// running returns the cgroups that exist and aren't completely frozen.
func running(cgroups []Cgroup) (found []Cgroup, err error) {
	for _, c := range cgroups {
		status, err := os.ReadFile(filepath.Join(string(c), c.version().status))
		if unlessRemoved(err) != nil {
			return nil, err
		}
		if err == nil && !strings.Contains(string(status), c.version().done) {
			found = append(found, c)
		}
	}
	return found, nil
}
