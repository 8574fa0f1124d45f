package service

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// niceness is the priority that RaisePriority sets. A process with -10 gets about ten times the CPU
// time of one with 0 (sched(7)), and operators can still put others first.
const niceness = -10

// maxScans limits the scans for threads that were not raised yet. New threads inherit the priority,
// so the second scan finds few or none.
const maxScans = 20

// RaisePriority gives all threads of this process niceness -10, unless it is already lower, so that
// heartbeats and elections continue while other processes use all CPUs. Child processes inherit it,
// including PostgreSQL. It needs root, CAP_SYS_NICE or LimitNICE= in the systemd unit; otherwise
// nothing changes, and the log says so.
//
// It reports whether KeepPriority is needed.
func RaisePriority(log *slog.Logger) (raised bool) {
	switch was, err := currentNiceness(); {
	case err != nil:
		log.Warn("the scheduling priority can't be read", "error", err)
		return false
	case was <= niceness:
		log.Info("the scheduling priority is already high", "nice", was)
		return false
	}
	if err := raiseAll(threads, setNiceness); err != nil {
		log.Warn("the scheduling priority could not be raised: "+
			"if other processes keep all CPUs busy, heartbeats may be late", "wanted", niceness, "error", err)
		return false
	}
	log.Info("the scheduling priority is raised", "nice", niceness, "group", raiseAutogroup())
	return true
}

const (
	// threads lists the threads of this process.
	threads = "/proc/self/task"
	// priorityCheckInterval is the interval of KeepPriority's scans, which cost about ten system
	// calls.
	priorityCheckInterval = 30 * time.Second
)

func setNiceness(tid int) error { return unix.Setpriority(unix.PRIO_PROCESS, tid, niceness) }

// KeepPriority raises threads that appear only after RaisePriority has finished, until ctx is done.
// On a very busy machine, a thread that was being created at that moment can show up late, and all
// its children would inherit the low priority.
func KeepPriority(ctx context.Context, log *slog.Logger) {
	t := time.NewTicker(priorityCheckInterval)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		n, err := raiseRemaining(threads, nicenessOf, setNiceness)
		switch {
		case err != nil:
			log.Warn("some threads keep a low scheduling priority: raising them failed, and is not retried", "error", err)
			<-ctx.Done()
			return
		case n > 0:
			log.Info("raised threads that had kept a low scheduling priority", "count", n)
		}
	}
}

// nicenessOf returns a thread's niceness; tid 0 is the calling thread. The system call returns 20
// minus the niceness, to avoid negative results.
func nicenessOf(tid int) (int, error) {
	p, err := unix.Getpriority(unix.PRIO_PROCESS, tid)
	return 20 - p, err
}

// raiseRemaining calls set for every thread in dir with a lower priority than niceness, and returns
// their number.
func raiseRemaining(dir string, of func(tid int) (int, error), set func(tid int) error) (n int, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return 0, fmt.Errorf("list the threads: %w", err)
	}
	for _, e := range entries {
		tid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		is, err := of(tid)
		if err == nil && is > niceness {
			n++
			err = set(tid)
		}
		if err != nil && !errors.Is(err, unix.ESRCH) { // it may have exited
			return n, fmt.Errorf("set the priority of thread %d: %w", tid, err)
		}
	}
	return n, nil
}

// currentNiceness returns the calling thread's niceness.
func currentNiceness() (int, error) {
	is, err := nicenessOf(0)
	if err != nil {
		return 0, fmt.Errorf("get the priority: %w", err)
	}
	return is, nil
}

// raiseAll is done after quietScans scans in a row, scanPause apart, without a new thread. A thread
// inherits its priority before it becomes visible: one that was being created when its parent was
// raised appears a little later with the old priority.
const (
	quietScans = 4
	scanPause  = 3 * time.Millisecond
)

// raiseAll calls set for every thread in dir. On Linux, priority is a property of a thread and is
// inherited from the thread that creates it. So when no new threads appear for a while, each one
// was raised or has a raised parent.
func raiseAll(dir string, set func(tid int) error) error {
	raised, quiet := map[int]bool{}, 0
	for range maxScans {
		entries, err := os.ReadDir(dir)
		if err != nil {
			return fmt.Errorf("list the threads: %w", err)
		}
		found := false
		for _, e := range entries {
			tid, err := strconv.Atoi(e.Name())
			if err != nil || raised[tid] {
				continue
			}
			found, raised[tid] = true, true
			if err := set(tid); err != nil && !errors.Is(err, unix.ESRCH) { // it may have exited
				return fmt.Errorf("set the priority of thread %d: %w", tid, err)
			}
		}
		if quiet++; found {
			quiet = 0
		}
		if quiet == quietScans {
			return nil
		}
		time.Sleep(scanPause)
	}
	return fmt.Errorf("threads are created faster than they can be raised: %d so far", len(raised))
}

// raiseAutogroup raises the kernel's scheduling group. With automatic groups, niceness only counts
// within the group (sched(7), "The autogroup feature"). A group belongs to a session, so it is left
// alone unless this process leads its session, as it does under systemd. It returns the result for
// the log.
func raiseAutogroup() string {
	const file = "/proc/self/autogroup"
	if sid, err := unix.Getsid(0); err != nil || sid != os.Getpid() {
		return "unchanged: this process doesn't lead its session"
	}
	f, err := os.OpenFile(file, os.O_WRONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return "none"
	}
	if err != nil {
		return err.Error()
	}
	defer f.Close()
	if _, err := f.WriteString(strconv.Itoa(niceness)); err != nil {
		return err.Error()
	}
	return "raised"
}
