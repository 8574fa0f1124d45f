package backups

import (
	"context"
	"fmt"
	"slices"
	"time"

	"kineshim/volumes"
	"kineshim/volumes/capture"
	"kineshim/volumes/freezer"
	"kineshim/volumes/kept"
	"kineshim/volumes/restic"
	"kineshim/volumes/transfer"
)

// keepMoves is how long a move's snapshots are kept, and how long its request prevents a prune. It
// is below overdueAfter, so that the request of a killed move raises no alarm.
const keepMoves = 36 * time.Hour

// startMove serves the other server's request for this one's volumes, if there is one.
func (r *scheduler) startMove(ctx context.Context) {
	source := transfer.Source{
		KV: r.KV, Source: r.Host.Server, Poll: transfer.DefaultPoll,
		Host: r.Host, Kube: r.Kube, Upload: r.uploadForMove, HaveProcesses: haveProcesses,
	}

	pending, err := source.Pending(ctx)
	if err != nil {
		r.log(err)
	}
	if pending {
		r.start(ctx, transfer.Tag, "serve a move", func() error { return source.Serve(ctx) })
	}
}

func haveProcesses(podUIDs []string) (bool, error) {
	cgroups, err := freezer.Find(podUIDs)
	return len(cgroups) > 0, err
}

// uploadForMove stores a whole volume, including its excluded paths. It pauses no pod: an early
// snapshot needn't be consistent, and the final one is made after the pods have stopped.
func (s Server) uploadForMove(ctx context.Context, u transfer.Upload) (b volumes.Backup, _ error) {
	settings, err := s.Settings(ctx)
	if err != nil {
		return b, err
	}
	settings.Patient = u.Final // a failure would leave the pods stopped until someone acts
	repo, err := restic.Open(ctx, settings.Options)
	if err != nil {
		return b, err
	}
	defer repo.Close()

	podUIDs := func(ctx context.Context) (uids []string, _ error) {
		pods, err := u.Pods(ctx, s.Kube)
		for _, pod := range pods {
			uids = append(uids, string(pod.UID))
		}
		return uids, err
	}

	// With the backups' work directory, restic reads only what has changed since the last backup.
	source := capture.Source{
		Dir: u.Dir, Pods: podUIDs, NoPause: true, WorkDir: s.workDir(u.UID), Kept: kept.In(s.Host.StateDir),
	}
	_, err = capture.Run(ctx, source, func(ctx context.Context, view string, c capture.Result) error {
		if err := requireWhole(c, u.Final); err != nil {
			return err
		}

		snapshot, err := repo.Backup(ctx, restic.Source{
			Dir: view, Host: s.Host.Server, Tags: []string{transfer.Tag}, Progress: u.Progress,
		})
		b = volumes.Backup{ID: snapshot.ID, Cluster: snapshot.Cluster, Time: snapshot.Time,
			Bytes: c.Bytes, DiskBytes: c.DiskBytes, Files: int64(c.Files)}
		return err
	})
	return b, err
}

// requireWhole refuses a capture with which a move would leave something behind.
func requireWhole(c capture.Result, final bool) error {
	switch {
	case len(c.Mounts) > 0:
		return fmt.Errorf("another file system is mounted at %.200q, which can't be moved: unmount it", c.Mounts[0])
	case final && c.Torn != "":
		return fmt.Errorf("%.200q is written by a process outside the claim's pods: stop that process", c.Torn)
	}
	return nil
}

// expiredMoves returns the snapshots that moves have left. While a move may be running, the error is
// restic.ErrLocked, because its stopped pods would have to wait for a prune.
func (s Server) expiredMoves(ctx context.Context, st *State, repo *restic.Repository) (ids []string, _ error) {
	snapshots, err := repo.Snapshots(ctx)
	if err != nil {
		return nil, err
	}
	for _, snapshot := range snapshots {
		if slices.Contains(snapshot.Tags, transfer.Tag) && !st.within(keepMoves, snapshot.Time) {
			ids = append(ids, snapshot.ID)
		}
	}

	asked, err := transfer.LastAsked(ctx, s.KV)
	if err == nil && st.within(keepMoves, asked) {
		return nil, restic.ErrLocked
	}
	return ids, err
}
