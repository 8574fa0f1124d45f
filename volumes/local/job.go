package local

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/rootjob"
	"kineshim/proto"
	"kineshim/volumes"
	"kineshim/volumes/backups"
	"kineshim/volumes/guard"
	"kineshim/volumes/kept"
)

// validFor covers several runs of the timer.
const validFor = 5 * time.Minute

// errNoK3sYet stays in the status until the timer's next run, so it must still be true once k3s is ready.
var errNoK3sYet = errors.New("k3s hadn't started on this server at the last attempt, which is repeated every minute")

// Job makes the backups that are due, serves moves, and recovers a lost server's applications. It has a
// single step, which lasts for as long as there is work, and reports its failures as conditions.
func (m Machine) Job() rootjob.Job {
	return rootjob.Job{Step: func(ctx context.Context, d *rootjob.Daemon) (bool, error) {
		m.Session(d).runScheduled(ctx)
		return false, nil
	}}
}

func (s *Session) runScheduled(ctx context.Context) {
	if err := s.retire(ctx); err != nil {
		s.Warn(err)
	}

	on, settingErr := s.Enabled(ctx)
	isOff := !on && settingErr == nil
	if isOff {
		if err := kept.In(s.StateDir()).Clear(); err != nil {
			s.Warn(err)
		}
	}
	if !on && !s.hasReported() {
		return // a cluster that has never had the setting doesn't depend on this unit
	}
	if isOff {
		s.report(ctx, backups.Unobserved(backups.ErrOff))
		return
	}

	if err := s.FindK3s(); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			err = errNoK3sYet
		}
		s.report(ctx, backups.Unobserved(cmp.Or(settingErr, err)))
		return
	}

	server := s.Backups()
	server.Recovery = s.recoverer()
	server.Run(ctx, func(all []health.Condition) { s.report(ctx, all) }, s.Warn)
}

// retire doesn't depend on the setting, because restores don't.
func (s *Session) retire(ctx context.Context) error {
	if !s.hasState() {
		return nil
	}
	host, err := volumes.LoadHost(s.Root)
	if err != nil {
		return err
	}
	return guard.Retire(ctx, host, s.Daemon.KV(), s.Stderr)
}

// hasReported reports whether the daemon expects this unit's conditions.
func (s *Session) hasReported() bool {
	return slices.ContainsFunc(proto.ReportOf(s.Daemon.Status.GetConditions()), func(c health.Condition) bool {
		return c.Code == healthcode.VolumeBackupFailed && c.Subject == s.Daemon.Self() && !c.Unsupported
	})
}

func (s *Session) report(ctx context.Context, all []health.Condition) {
	if err := s.Daemon.Submit(ctx, validFor, all...); err != nil && ctx.Err() == nil {
		s.Warn(err)
	}
}

// UpdateConditions follows a command. If it fails, the job catches up.
func (s *Session) UpdateConditions(ctx context.Context) {
	server := s.Backups()
	if st, err := server.Observe(ctx); err == nil {
		s.report(ctx, server.Conditions(ctx, st))
	}
}
