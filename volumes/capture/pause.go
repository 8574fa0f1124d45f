package capture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"kineshim/volumes"
	"kineshim/volumes/freezer"
)

const (
	// After a scan that took longer than slowScan, another one leaves less work for the pause.
	slowScan = 2 * time.Second
	// maxScans limits the scans before a pause. The first one predicts nothing, because it fills the
	// caches and writes whole copies. The third one keeps a single stall from failing the backup.
	maxScans = 3
)

// Tolerance says which pauses the pods survive. The zero value is that of pods without probes.
type Tolerance struct {
	// Limit is the longest pause, and Probe names the probe that requires it.
	Limit time.Duration
	Probe string
	// A pause longer than Unnoticed may have failed a probe. The pods then run for Rest, so that a
	// successful probe resets the kubelet's count of failures.
	Unnoticed, Rest time.Duration
}

func (t Tolerance) limit() time.Duration { return min(cmp.Or(t.Limit, freezer.Limit), freezer.Limit) }

// pass has a scan of each volume. The scans have one start, so they count as a scan of one tree.
type pass []*scan

// next scans all volumes again.
func (p pass) next(ctx context.Context, cgroups []freezer.Cgroup, frozen bool) (pass, error) {
	start, err := nextTick(ctx)
	if err != nil {
		return nil, err
	}
	writers, err := findWriters(cgroups)
	if err != nil {
		return nil, err
	}

	next := make(pass, len(p))
	for i, s := range p {
		if next[i], err = s.next(ctx, start, writers, frozen); err != nil {
			return nil, err
		}
	}
	return next, nil
}

// changed returns the first path that changed during the pass, or "".
func (p pass) changed() (path string) {
	for _, s := range p {
		path = cmp.Or(path, s.changed)
	}
	return path
}

// capture returns the last pass. Idle volumes need only one, and no pause.
func (g *group) capture(ctx context.Context, p pass) (pass, error) {
	p, cgroups, err := g.prepare(ctx, p)
	if err != nil {
		return nil, err
	}
	if g.needsPause(p, cgroups) {
		if p, err = g.scanFrozen(ctx, p, cgroups); err != nil {
			return nil, err
		}
	}

	// A pod that has started meanwhile may have written through a mapping, which leaves no trace.
	after, err := g.cgroups(ctx)
	if slices.ContainsFunc(after, func(c freezer.Cgroup) bool { return !slices.Contains(cgroups, c) }) {
		return nil, fmt.Errorf("%w: new pods keep starting on the volume; check them for crashes", ErrInconsistent)
	}
	return p, err
}

func (g *group) needsPause(p pass, cgroups []freezer.Cgroup) bool {
	return p.changed() != "" && !g.NoPause && len(cgroups) > 0
}

// prepare scans while the pods run, until the remaining work fits into a pause.
func (g *group) prepare(ctx context.Context, p pass) (pass, []freezer.Cgroup, error) {
	for scans := 1; ; scans++ {
		cgroups, err := g.cgroups(ctx)
		if err == nil && !g.NoPause {
			err = freezer.AwaitRest(ctx, cgroups) // Pause would wait too, while the scan goes stale
		}
		if err != nil {
			return nil, nil, err
		}

		// A scan that is to predict the pause needs the pause's priority.
		restorePriority := func() {}
		if g.needsPause(p, cgroups) {
			restorePriority = normalPriority()
		}
		began := time.Now()
		p, err = p.next(ctx, cgroups, false)
		elapsed := time.Since(began)
		restorePriority()
		if err != nil {
			return nil, nil, err
		}

		estimate := elapsed
		for _, s := range p {
			estimate -= s.unrepeated
		}
		tolerance := g.tolerance()
		isQuick := !g.NoPause && elapsed < min(slowScan, tolerance.limit()/2)
		// Frozen pods don't compete for the CPU and the disk, so the estimate tends to be too high.
		mayFit := estimate < tolerance.limit()*3/2
		isReady := scans > 1 && (mayFit || !g.needsPause(p, cgroups))

		if p.changed() == "" || isQuick || isReady {
			return p, cgroups, nil
		}
		if scans == maxScans {
			what := fmt.Sprintf("the pods weren't paused, because the copy would take %s", estimate.Round(time.Millisecond))
			return nil, nil, p.tooBusy(what, tolerance)
		}
	}
}

func (g *group) scanFrozen(ctx context.Context, previous pass, cgroups []freezer.Cgroup) (p pass, err error) {
	tolerance := g.tolerance()
	journal := filepath.Join(g.WorkDir, journalName)
	restorePriority := normalPriority()
	pause, err := freezer.Pause(ctx, cgroups, journal, tolerance.limit(), func(ctx context.Context) (err error) {
		p, err = previous.next(ctx, cgroups, true)
		return err
	})
	restorePriority()

	g.pause = max(g.pause, pause)
	if pause > tolerance.Unnoticed {
		freezer.Rest(ctx, cgroups, tolerance.Rest)
	}
	if errors.Is(err, freezer.ErrExpired) {
		return nil, previous.tooBusy(err.Error(), tolerance)
	}
	if err != nil {
		return nil, err
	}

	for _, s := range p {
		if err := s.verifyLogs(ctx); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// tooBusy returns ErrTooBusy with what has happened, the file to blame, and the remedies.
func (p pass) tooBusy(what string, t Tolerance) error {
	worst := slices.MaxFunc(p, func(a, b *scan) int { return cmp.Compare(a.slowest.took, b.slowest.took) })
	files := 0
	for _, s := range p {
		files += len(s.files)
	}

	limit := t.limit().Round(time.Millisecond).String()
	remedies := "Exclude paths with the claim's annotation " + volumes.ExcludeAnnotation
	if t.limit() < freezer.Limit {
		limit += ", because of " + t.Probe
		remedies += ", raise that probe's failureThreshold"
	}
	return fmt.Errorf("%w: %s. The limit is %s. Of %d files and directories, the slowest is %.200q. "+
		"%s, or set %s=false if the volume has no database",
		ErrTooBusy, what, limit, files, cmp.Or(worst.slowest.path, p.changed()), remedies, volumes.PauseAnnotation)
}

func (g *group) tolerance() Tolerance {
	if g.Tolerance == nil {
		return Tolerance{}
	}
	return g.Tolerance()
}

func (g *group) cgroups(ctx context.Context) ([]freezer.Cgroup, error) {
	uids, err := g.Pods(ctx)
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
