package local

import (
	"context"
	"path/filepath"

	"kineshim/backup/backupflags"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/rootjob"
	"kineshim/proto"
	"kineshim/volumes"
	"kineshim/volumes/recovery"
	"kineshim/volumes/restore"
	"kineshim/workloads"
	"kineshim/workloads/images"
	"kineshim/workloads/rules"
)

func (s *Session) recoverer() *recovery.Recoverer {
	return &recovery.Recoverer{
		Restorer: s.Restorer(restore.Extractor{}), Open: s.openForRecovery, Loss: s.loss,
		Snapshot: func(ctx context.Context) (*rules.Cluster, error) { return workloads.Snapshot(ctx, s.Kube) },
		Status:   s.Daemon.CurrentStatus, LapseFile: filepath.Join(s.Root, recovery.LapseFile),
		Collection: func(ctx context.Context, node string) (string, int64) { return images.Collection(ctx, s.Kube, node) },
	}
}

// updateForecast keeps the status from announcing the recovery of what has just been restored or
// moved. If it can't, the daemon and the timer catch up within a minute.
func (s *Session) updateForecast(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, s.Daemon.Timeout)
	defer cancel()

	// This makes the daemon list the pods again. Until then, it would advise another restore.
	if _, err := s.workloads(ctx); err != nil {
		return
	}

	if on, err := s.Enabled(ctx); err != nil || !on {
		return
	}
	claims, err := volumes.List(ctx, s.Kube)
	if err != nil || volumes.Inherit(ctx, s.Kube, claims) != nil {
		return
	}

	r := s.recoverer()
	r.LapseFile = "" // the obstacles' clocks belong to the timer
	if all, _, _, err := r.Watch(ctx, claims, nil); err == nil {
		s.report(ctx, []health.Condition{health.Report(all).Get(healthcode.VolumeRecoveryUnready, "")})
	}
}

func (s *Session) openForRecovery(ctx context.Context, downloaded func(bytes int64)) (recovery.Destination, error) {
	stored, err := s.OpenStored(ctx, &backupflags.Destination{})
	if err != nil {
		return recovery.Destination{}, err
	}

	stored.Downloaded = downloaded
	x := stored.Extractor()
	x.Out = s.Stderr // the unit's standard output is discarded
	return recovery.Destination{Extractor: x, Backups: stored.All, Close: stored.Close}, nil
}

func (s *Session) loss(ctx context.Context) (*proto.LossVerdict, error) {
	return rootjob.Call(ctx, s.Daemon, proto.NewWorkloadsControlClient(s.Daemon.Conn).Loss, &proto.LossRequest{})
}
