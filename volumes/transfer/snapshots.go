package transfer

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"syscall"
	"time"

	"kineshim/internal/timers"
	"kineshim/volumes"
)

// stopTimeout, plus the pods' grace periods, limits how long a killed move delays the claims'
// backups. It is longer than the target's own timeouts.
const stopTimeout = 5 * time.Minute

// run accepts the request, unless it can't be served, and makes its snapshots.
func (j *job) run(ctx context.Context) (snapshots []volumes.Backup, _ error) {
	if len(j.Volumes) == 0 {
		return nil, errors.New("the request names no volume")
	}
	for _, v := range j.Volumes {
		lock, err := j.Host.Lock(ctx, v.UID, func() {})
		if err != nil {
			return nil, err
		}
		defer lock.Close()
	}

	if err := j.accept(ctx); err != nil {
		return nil, err
	}
	if j.Final {
		if err := j.awaitStop(ctx); err != nil {
			return nil, err
		}
	}

	for _, v := range j.Volumes {
		snapshot, err := j.snapshot(ctx, v)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", v.Ref(), err)
		}
		snapshots = append(snapshots, snapshot)
	}
	return snapshots, nil
}

func (j *job) accept(ctx context.Context) error {
	for _, v := range j.Volumes {
		dir, _, err := j.open(ctx, v)
		if errors.Is(err, volumes.ErrUnused) {
			continue
		}
		if err != nil {
			return fmt.Errorf("%s: %w", v.Ref(), err)
		}
		dir.Close()
	}

	// The pods must be seen now: one that is deleted by force vanishes before its processes do.
	if _, err := j.observe(ctx); err != nil {
		return err
	}
	return j.reply(ctx, func(a *answer) { a.Accepted = true })
}

// open returns a claim's recorded directory, and its entry. Any directory will do for a claim that
// has no source yet. If such a claim has no directory, the error is volumes.ErrUnused.
func (j *job) open(ctx context.Context, v Volume) (*os.File, volumes.Entry, error) {
	known, err := j.Host.Known(ctx, j.KV, nil)
	if err != nil {
		return nil, volumes.Entry{}, err
	}
	e := known[v.UID]
	e.Claim = v.Claim

	dir, err := j.Host.Open(v.Path)
	neverHadFiles := e.Source.Generation == 0 && !e.UnusedAt.IsZero()
	if errors.Is(err, fs.ErrNotExist) && neverHadFiles {
		return nil, e, volumes.ErrUnused
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil, e, fmt.Errorf("%w. %s", err, volumes.Volume{Claim: v.Claim, Server: j.Host.Server}.Remedy())
	}
	if err != nil {
		return nil, e, err
	}

	found, err := j.Host.Identify(dir)
	if err != nil {
		return nil, e, errors.Join(err, dir.Close())
	}
	if e.Source.Generation == 0 {
		e.Source = found
	}
	if !found.Is(e.Source) {
		defer dir.Close()
		names, _ := dir.Readdirnames(1) // it only orders the advice
		return nil, e, fmt.Errorf("%s isn't the directory that had the claim's files. %s", v.Path,
			e.RemedyFor(found, len(names) > 0))
	}
	return dir, e, nil
}

func (j *job) snapshot(ctx context.Context, v Volume) (volumes.Backup, error) {
	dir, entry, err := j.open(ctx, v)
	if errors.Is(err, volumes.ErrUnused) {
		return volumes.Backup{Claim: v.Claim}, nil
	}
	if err != nil {
		return volumes.Backup{}, err
	}
	defer dir.Close()

	// Only a recorded directory is set aside after the move, and this one may have had no backup.
	if err := j.Host.Record(entry); err != nil {
		return volumes.Backup{}, err
	}

	before := j.uploadedBytes.Load()
	progress := func(bytes int64) { j.uploadedBytes.Store(before + bytes) }
	snapshot, err := j.Upload(ctx, Upload{Claim: v.Claim, Dir: dir, Final: j.Final, Progress: progress})
	snapshot.Claim = v.Claim
	return snapshot, err
}

// usage says whether the volumes can still change.
type usage struct {
	writable bool
	// grace is the sum of the running pods' grace periods.
	grace time.Duration
}

// awaitStop returns when no pod can write to the volumes. A write after the final snapshot would be
// lost, so the source checks that itself, instead of relying on the target.
func (j *job) awaitStop(ctx context.Context) error {
	timeout := stopTimeout
	for began := time.Now(); ; {
		u, err := j.observe(ctx)
		if err == nil && !u.writable {
			return nil
		}

		timeout = max(timeout, stopTimeout+u.grace)
		if time.Since(began) > timeout {
			return errors.Join(fmt.Errorf("the pods haven't stopped within %v", timeout), err)
		}
		if !timers.Sleep(ctx, j.Poll) {
			return ctx.Err()
		}
	}
}

// observe reads the PVs before the pods, because a pod that appears after its PV's deletion can't
// mount the volume.
func (j *job) observe(ctx context.Context) (u usage, _ error) {
	all, err := volumes.List(ctx, j.Kube)
	if err != nil {
		return u, err
	}

	for _, v := range j.Volumes {
		i := slices.IndexFunc(all, func(other volumes.Volume) bool { return other.Claim == v.Claim })
		if i < 0 {
			return u, fmt.Errorf("the claim %s has been deleted", v.Ref())
		}
		if all[i].PV != nil {
			u.writable = true
		}
		if err := j.observePods(ctx, v.Claim, &u); err != nil {
			return u, err
		}
	}

	if !u.writable {
		u.writable, err = j.HaveProcesses(j.pods)
	}
	return u, err
}

func (j *job) observePods(ctx context.Context, c volumes.Claim, u *usage) error {
	pods, err := c.Pods(ctx, j.Kube)
	for _, pod := range pods {
		if pod.Spec.NodeName != j.Host.Server {
			continue
		}
		if uid := string(pod.UID); !slices.Contains(j.pods, uid) {
			j.pods = append(j.pods, uid)
		}
		if volumes.Finished(pod) {
			continue
		}

		u.writable = true
		if seconds := pod.Spec.TerminationGracePeriodSeconds; seconds != nil {
			u.grace += time.Duration(*seconds) * time.Second
		}
	}
	return err
}
