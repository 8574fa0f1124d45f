// Package backups makes one server's backups of volumes, prunes and checks them, and reports on them.
package backups

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/volumes"
	"kineshim/volumes/restic"
	"kineshim/workloads/kube"
)

// ErrOff means that the setting is off, or that the cluster has no backup.
var ErrOff = errors.New("volumes aren't backed up: run sudo shimctl backup setup --volumes")

// Settings come from the daemon.
type Settings struct {
	restic.Options
	Backup config.Backup
	// Primary means that this server prunes and checks.
	Primary bool
}

// Server is the machine that this process runs on. It is safe for concurrent use.
type Server struct {
	Host volumes.Host
	KV   etcdserverpb.KVClient
	Kube *kube.Client
	// Settings returns the current ones, or ErrOff.
	Settings func(context.Context) (Settings, error)
	// Recovery, if not nil, is part of the scheduled run.
	Recovery Recovery
}

// Recovery restores a lost server's applications.
type Recovery interface {
	// Watch returns its conditions, whether Run is due, and whether it may soon be. After an error,
	// the conditions describe it.
	Watch(context.Context, []volumes.Volume, volumes.Catalog) (_ []health.Condition, due, expected bool, _ error)
	Run(context.Context) error
}

// State is the cluster at one time.
type State struct {
	Settings
	Now, EnabledAt time.Time
	Volumes        []volumes.Volume
	Known          volumes.Catalog
	upkeep         upkeep
}

// Observe returns the state, or ErrOff. It doesn't access the destination.
func (s Server) Observe(ctx context.Context) (st State, err error) {
	if st.EnabledAt, err = volumes.EnabledSince(ctx, s.KV); err != nil {
		return st, err
	}
	if st.EnabledAt.IsZero() {
		return st, ErrOff
	}
	if st.Settings, err = s.Settings(ctx); err != nil {
		return st, err
	}
	if st.Volumes, err = volumes.List(ctx, s.Kube); err != nil {
		return st, err
	}
	if volumes.Inherit(ctx, s.Kube, st.Volumes) != nil { // the recovery's forecast reports it
		s.recallLosses(st.Volumes)
	}
	if st.Known, err = s.Host.Known(ctx, s.KV, nil); err != nil {
		return st, err
	}
	st.upkeep, err = s.loadUpkeep(ctx, st.Settings)
	st.Now = time.Now()
	return st, err
}

// Covers returns nil if this server backs up the volume.
func (s Server) Covers(v volumes.Volume) error {
	switch {
	case v.Uncovered != "":
		return fmt.Errorf("%s isn't backed up: it is %s", v.Ref(), v.Uncovered)
	case v.Server != s.Host.Server:
		return fmt.Errorf("%s is on %s: run the command there", v.Ref(), v.Server)
	}
	return nil
}

// within reports whether a time is near. One far in the future is from a wrong clock, and isn't.
func (st State) within(d time.Duration, t time.Time) bool { return st.Now.Sub(t).Abs() < d }

// List returns a repository's backups. It skips snapshots that someone else has made.
func List(ctx context.Context, r *restic.Repository) (all []volumes.Backup, err error) {
	snapshots, err := r.Snapshots(ctx)
	for _, s := range snapshots {
		if b, ok := volumes.ParseBackup(s.Cluster, s.ID, s.Tags); ok {
			all = append(all, b)
		}
	}
	return all, err
}
