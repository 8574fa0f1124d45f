package testnet

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
)

// prefix starts the names of everything that a lab creates on the machine: namespaces, and
// directories in /tmp. The PID and the start time of the process that created it follow.
const prefix = "kslab"

// namespaceDir is where ip(8) keeps named namespaces.
const namespaceDir = "/run/netns"

// goneWithin limits the wait for killed processes. Only one that is stuck in the kernel takes
// longer.
const goneWithin = 10 * time.Second

// ownerPrefix starts the names of a process's networks. The start time, in clock ticks since boot,
// distinguishes it from a later process with the same PID.
func ownerPrefix(pid int) (string, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return "", err
	}
	s, err := p.Stat()
	return fmt.Sprintf("%s-%d-%d-", prefix, pid, s.Starttime), err
}

// abandoned reports whether a name is that of a network whose process has exited.
func abandoned(name string) bool {
	var pid int
	var started uint64
	if _, err := fmt.Sscanf(name, prefix+"-%d-%d-", &pid, &started); err != nil || pid <= 0 {
		return false
	}
	owner, err := ownerPrefix(pid)
	return err != nil || !strings.HasPrefix(name, owner)
}

// Sweep removes what exited labs have left behind, and returns the names of what it removed.
func Sweep() ([]string, error) {
	// Labs that start together would remove the same network, and all but one would fail.
	tmp, err := os.Open("/tmp")
	if err != nil {
		return nil, err
	}
	defer tmp.Close()
	if err := syscall.Flock(int(tmp.Fd()), syscall.LOCK_EX); err != nil {
		return nil, fmt.Errorf("lock /tmp: %w", err)
	}

	var swept []string
	var errs []error
	for _, name := range networks() {
		if !abandoned(name) {
			continue
		}
		if err := remove(name); err != nil {
			errs = append(errs, fmt.Errorf("sweep %s: %w", name, err))
			continue
		}
		swept = append(swept, name)
	}
	return swept, errors.Join(errs...)
}

// networks returns the names of all networks that have left a directory or a namespace.
func networks() []string {
	dirs, _ := filepath.Glob("/tmp/" + prefix + "-*") // the patterns are well formed
	for i := range dirs {
		dirs[i] = filepath.Base(dirs[i])
	}
	for _, ns := range namespacesOf(prefix) {
		dirs = append(dirs, ns[:strings.LastIndexByte(ns, '-')])
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// namespacesOf returns the namespaces of a network.
func namespacesOf(name string) []string {
	out, _ := filepath.Glob(filepath.Join(namespaceDir, name+"-*"))
	for i := range out {
		out[i] = filepath.Base(out[i])
	}
	return out
}

// Traces returns what exists of a process's networks: namespaces, mounts, directories and
// processes. It is for tests.
func Traces(pid int) []string {
	var out []string
	for _, name := range networks() {
		if !strings.HasPrefix(name, fmt.Sprintf("%s-%d-", prefix, pid)) {
			continue
		}
		out = append(out, "network "+name)
		for _, p := range processesOf(name) {
			out = append(out, fmt.Sprintf("process %d of %s", p, name))
		}
		if mounted(name) {
			out = append(out, "mounts of "+name)
		}
	}
	return out
}

func mounted(name string) bool {
	mounts, _ := os.ReadFile("/proc/self/mounts")
	return strings.Contains(string(mounts), " /tmp/"+name+" ")
}

// remove removes whatever is left of a network.
func remove(name string) error {
	if err := kill(name+"-*", func() []int { return processesOf(name) }, goneWithin); err != nil {
		return err
	}
	if err := removeCgroups(name + "-*"); err != nil {
		return err
	}
	if mounted(name) {
		if err := unmount("/tmp/" + name); err != nil {
			return err
		}
	}
	for _, ns := range namespacesOf(name) {
		if _, err := command("ip", "netns", "del", ns); err != nil {
			return err
		}
	}
	return os.RemoveAll("/tmp/" + name)
}

// PIDs returns the processes that run on a host.
func (s *Network) PIDs(host string) []int { return processesIn(s.namespace(host)) }

func processesOf(name string) []int {
	var out []int
	for _, ns := range namespacesOf(name) {
		out = append(out, processesIn(ns)...)
	}
	return out
}

// processesIn returns those in a namespace, but never this process, whose threads visit it.
func processesIn(ns string) []int {
	list, _ := command("ip", "netns", "pids", ns) // none if the namespace is gone
	var out []int
	for word := range strings.FieldsSeq(list) {
		if pid, err := strconv.Atoi(word); err == nil && pid != os.Getpid() {
			out = append(out, pid)
		}
	}
	return out
}
