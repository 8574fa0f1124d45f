package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/procfs"

	"kineshim/internal/process/service"
)

const (
	// cpuRoot is the CPU controller of cgroup v1, and cpuShares is the weight of nice -10.
	cpuRoot, cpuShares = "/sys/fs/cgroup/cpu", "9548"
	// backgroundNice is what kineshim chooses for programs that nobody waits for.
	backgroundNice = 19
)

// equalizePriority gives this process, and so all systems, the priority that kineshim would take.
//
// Each PostgreSQL process starts a session, and so an autogroup, which gets as much CPU time as all
// etcds together. Autogroups only apply in the root CPU cgroup, so the run gets a cgroup below it.
func equalizePriority(out io.Writer) (undo func() error, err error) {
	service.RaisePriority(slog.New(slog.DiscardHandler)) // if this can't, neither can kineshim
	undo = func() error { return nil }
	own, err := schedulingGroup(os.Getpid())
	if err != nil || !own.automatic {
		return undo, err
	}
	dir, err := os.MkdirTemp(cpuRoot, "peerbench-")
	if err != nil {
		fmt.Fprintf(out, "autogroups favor PostgreSQL (%v): run `sysctl kernel.sched_autogroup_enabled=0` first\n", err)
		return undo, nil
	}
	enter := func(dir string) error {
		return os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte(strconv.Itoa(os.Getpid())), 0)
	}
	undo = func() error { return errors.Join(enter(cpuRoot), os.Remove(dir)) }
	if err := errors.Join(os.WriteFile(filepath.Join(dir, "cpu.shares"), []byte(cpuShares), 0), enter(dir)); err != nil {
		return nil, errors.Join(err, undo())
	}
	return undo, nil
}

// group is a CPU cgroup or an autogroup. Niceness only counts within one.
type group struct {
	name      string
	automatic bool
}

func schedulingGroup(pid int) (group, error) {
	proc, err := procfs.NewProc(pid)
	if err != nil {
		return group{}, err
	}
	cgroups, err := proc.Cgroups()
	if err != nil {
		return group{}, err
	}
	for _, c := range cgroups {
		if c.HierarchyID == 0 {
			text, _ := os.ReadFile("/sys/fs/cgroup/cgroup.subtree_control") // missing with cgroup v1
			c.Controllers = strings.Fields(string(text))
		}
		if c.Path != "/" && slices.Contains(c.Controllers, "cpu") {
			return group{name: c.Path}, nil
		}
	}
	enabled, _ := os.ReadFile("/proc/sys/kernel/sched_autogroup_enabled") // missing without the feature
	if string(enabled) != "1\n" {
		return group{name: "/"}, nil
	}
	name, err := os.ReadFile(fmt.Sprintf("/proc/%d/autogroup", pid))
	return group{name: strings.TrimSpace(string(name)), automatic: true}, err
}

// priorities describes the distinct priorities of a process's threads.
func priorities(pid int) (all []string, err error) {
	in, err := schedulingGroup(pid)
	if err != nil {
		return nil, err
	}
	threads, err := procfs.AllThreads(pid)
	for _, thread := range threads {
		stat, err := thread.Stat() // it may have exited
		if err == nil && stat.State != "Z" && stat.Nice != backgroundNice {
			all = append(all, fmt.Sprintf("nice %d in %s", stat.Nice, in.name))
		}
	}
	slices.Sort(all)
	return slices.Compact(all), err
}

// unequalPriority names a process whose priority isn't that of this one, or returns "".
func unequalPriority(processes map[string][]int) string {
	own, err := priorities(os.Getpid())
	if err != nil {
		return err.Error()
	}
	for name, pids := range processes {
		for _, pid := range pids {
			its, err := priorities(pid)
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err.Error()
			}
			if len(its) > 0 && !slices.Equal(its, own) {
				return fmt.Sprintf("%s runs at %v, and the benchmark at %v", name, its, own)
			}
		}
	}
	return ""
}
