// Package capture shows a live volume as it was at one point in time.
//
// A scan records every file's metadata, and stages copies of the files that are changing. If the
// volume is busy, the scan is repeated while its pods are frozen. A read-only FUSE view then serves
// that record. It reads the other files from the volume, and fails a read if the file has changed.
package capture

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"kineshim/volumes/freezer"
)

const (
	maxAttempts = 5
	// After a scan that took longer than slowScan, another one leaves less work for the pause.
	slowScan = 2 * time.Second

	viewName    = "view"
	journalName = "frozen"
)

var (
	// ErrInconsistent means that the volume could not be read at one point in time.
	ErrInconsistent = errors.New("no consistent copy is possible")
	// ErrNoSpace means that staging would take space that the datastore or the kubelet needs.
	ErrNoSpace = errors.New("not enough free space to stage the files that are changing")
)

// Source is a volume to capture.
type Source struct {
	Dir *os.File
	// Pods returns the UIDs of this server's pods that mount it. It isn't called during a pause.
	Pods    func(context.Context) ([]string, error)
	NoPause bool
	// WorkDir belongs to root, and to one Run at a time. Its file system holds the staged copies.
	WorkDir string
}

// Result describes a capture.
type Result struct {
	At                 time.Time
	Pause              time.Duration // the longest one
	Files              int
	Bytes, StagedBytes int64
	DiskBytes          int64 // Bytes without holes
	Attempts           int
	// Mounts are the mount points inside the volume, which are left out.
	Mounts []string
	// Torn is only set with NoPause. It is a file that kept changing, so this isn't a point in time.
	Torn string
}

// Upload saves dir. What it has read is valid unless a read failed. It must read from another
// process: one that is killed while it waits for its own FUSE server never exits.
type Upload func(ctx context.Context, dir string, captured Result) error

// run is what the attempts of one Run share.
type run struct {
	Source
	attempts  int
	pause     time.Duration
	missed    map[string]bool // the paths that changed before their upload
	rewritten map[string]bool // the paths that were mistaken for logs
}

// Run calls upload with a directory that shows the volume at one point in time, and does so again if
// a file changed before it was read.
func Run(ctx context.Context, source Source, upload Upload) (Result, error) {
	if err := Cleanup(source.WorkDir); err != nil {
		return Result{}, err
	}
	if err := os.MkdirAll(filepath.Join(source.WorkDir, viewName), 0o700); err != nil {
		return Result{}, err
	}
	r := &run{Source: source, missed: map[string]bool{}, rewritten: map[string]bool{}}
	for {
		r.attempts++
		result, err := r.attempt(ctx, upload)
		if errors.Is(err, freezer.ErrExpired) { // not retried: the pods have waited long enough
			return Result{}, fmt.Errorf("%w: %w; if the volume is too large or busy for a pause of %s, "+
				"exclude it and back up the application's own dumps", ErrInconsistent, err, freezer.Limit)
		}
		if !errors.Is(err, ErrInconsistent) || r.attempts == maxAttempts {
			return result, err
		}
		time.Sleep(freezer.Gap)
	}
}

// Cleanup thaws the pods and removes the view of a Run that was killed.
func Cleanup(workDir string) error {
	return errors.Join(freezer.Recover(filepath.Join(workDir, journalName)), unmount(filepath.Join(workDir, viewName)))
}

func (r *run) attempt(ctx context.Context, upload Upload) (Result, error) {
	staging := newStaging(r.WorkDir)
	defer staging.keepOnly(nil)
	s, err := r.capture(ctx, staging)
	if err != nil {
		return Result{}, err
	}
	if s.changed != "" && (!r.NoPause || r.attempts == 1) {
		return Result{}, fmt.Errorf("%w: %q is written by a process outside the claim's pods; "+
			"stop that process, or turn the pause off for this claim", ErrInconsistent, s.changed)
	}
	result := Result{At: s.start, Pause: r.pause, Attempts: r.attempts, Mounts: s.mounts, Torn: s.changed}
	for id, f := range s.files {
		if f.is(unix.S_IFREG) {
			result.Files++
			result.Bytes += f.stat.Size
			result.DiskBytes += min(f.stat.Size, f.stat.Blocks*512)
		}
		if staging.copies[id] != nil {
			result.StagedBytes += f.stat.Size
		}
	}
	dir := filepath.Join(r.WorkDir, viewName)
	missed, err := serve(ctx, s, dir, func() error { return upload(ctx, dir, result) })
	if len(missed) > 0 {
		for _, path := range missed {
			r.missed[path] = true
		}
		return Result{}, fmt.Errorf("%w: %q changed before it was uploaded; check the free space in %s, "+
			"or back up when the application is less busy", ErrInconsistent, missed[0], r.WorkDir)
	}
	return result, err
}

// capture returns the last scan. An idle volume needs only one, and no pause.
func (r *run) capture(ctx context.Context, staging *staging) (*scan, error) {
	s := &scan{run: r, staging: staging}
	var cgroups []freezer.Cgroup
	var err error
	for range 2 {
		if cgroups, err = r.cgroups(ctx); err != nil {
			return nil, err
		}
		if s, err = s.next(ctx, cgroups, false); err != nil {
			return nil, err
		}
		if s.changed == "" || !r.NoPause && time.Since(s.start) < slowScan {
			break
		}
	}
	if s.changed != "" && !r.NoPause && len(cgroups) > 0 {
		if s, err = r.scanFrozen(ctx, s, cgroups); err != nil {
			return nil, err
		}
	}
	// A pod that has started meanwhile may have written through a mapping, which leaves no trace.
	after, err := r.cgroups(ctx)
	if slices.ContainsFunc(after, func(c freezer.Cgroup) bool { return !slices.Contains(cgroups, c) }) {
		return nil, fmt.Errorf("%w: new pods keep starting on the volume; check them for crashes", ErrInconsistent)
	}
	return s, err
}

func (r *run) scanFrozen(ctx context.Context, previous *scan, cgroups []freezer.Cgroup) (s *scan, err error) {
	restorePriority := normalPriority()
	journal := filepath.Join(r.WorkDir, journalName)
	pause, err := freezer.Pause(ctx, cgroups, journal, freezer.Limit, func(ctx context.Context) (err error) {
		s, err = previous.next(ctx, cgroups, true)
		return err
	})
	restorePriority()
	if err != nil {
		return nil, err
	}
	r.pause = max(r.pause, pause)
	return s, s.verifyLogs(ctx)
}

func (r *run) cgroups(ctx context.Context) ([]freezer.Cgroup, error) {
	uids, err := r.Pods(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the volume's pods: %w", err)
	}
	return freezer.Find(uids)
}

// normalPriority suspends the backup's low priority for this goroutine and the processes that it
// starts, because pods are waiting. Where that isn't permitted, the pause is only longer.
func normalPriority() (restore func()) {
	runtime.LockOSThread()
	priority, err := unix.Getpriority(unix.PRIO_PROCESS, 0) // 20 minus the nice value
	if err != nil || unix.Setpriority(unix.PRIO_PROCESS, 0, 0) != nil {
		return runtime.UnlockOSThread
	}
	return func() {
		_ = unix.Setpriority(unix.PRIO_PROCESS, 0, 20-priority) // lowering is always permitted
		runtime.UnlockOSThread()
	}
}
