package volumescmd

import (
	"context"
	"path/filepath"

	"kineshim/backup/backupflags"
	"kineshim/cmd/shimctl/internal/client"
	"kineshim/internal/health"
	"kineshim/proto"
	"kineshim/volumes"
	"kineshim/volumes/recovery"
	"kineshim/volumes/restore"
	"kineshim/workloads"
	"kineshim/workloads/images"
	"kineshim/workloads/rules"
)

func (s *session) recoverer() *recovery.Recoverer {
	return &recovery.Recoverer{
		Restorer: s.restorer(restore.Extractor{}), Open: s.openForRecovery, Loss: s.loss,
		Snapshot: func(ctx context.Context) (*rules.Cluster, error) { return workloads.Snapshot(ctx, s.kube) },
		Status:   s.currentStatus, LapseFile: filepath.Join(hostRoot, recovery.LapseFile),
		Collection: func(ctx context.Context, node string) (string, int64) { return images.Collection(ctx, s.kube, node) },
	}
}

// refreshForecast keeps the status from announcing the recovery of what has just been restored or
// moved. If it can't, the daemon and the timer catch up within a minute.
func (s *session) refreshForecast(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, s.app.Timeout)
	defer cancel()

	// This makes the daemon list the pods again. Until then, it would advise another restore.
	if _, err := proto.NewWorkloadsControlClient(s.node.Conn).Report(ctx, &proto.WorkloadsRequest{}); err != nil {
		return
	}

	if on, err := s.enabled(ctx); err != nil || !on {
		return
	}
	claims, err := volumes.List(ctx, s.kube)
	if err != nil {
		return
	}

	r := s.recoverer()
	r.LapseFile = "" // the obstacles' clocks belong to the timer
	if all, _, _, err := r.Watch(ctx, claims, nil); err == nil {
		s.report(ctx, []health.Condition{health.Report(all).Get(health.VolumeRecoveryUnready, "")})
	}
}

func (s *session) openForRecovery(ctx context.Context) (recovery.Destination, error) {
	stored, err := s.readBackups(ctx, &backupflags.Destination{})
	if err != nil {
		return recovery.Destination{}, err
	}

	x := stored.extractor()
	x.Out = s.app.Stderr // the unit's standard output is discarded
	return recovery.Destination{Extractor: x, Backups: stored.all, Close: stored.Close}, nil
}

func (s *session) loss(ctx context.Context) (*proto.LossVerdict, error) {
	ctx, cancel := context.WithTimeout(ctx, s.app.Timeout)
	defer cancel()

	verdict, err := proto.NewWorkloadsControlClient(s.node.Conn).Loss(ctx, &proto.LossRequest{})
	if err != nil {
		return nil, client.ExplainCallError(s.node.Address, err)
	}
	return verdict, nil
}

func (s *session) currentStatus(ctx context.Context) (*proto.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, s.app.Timeout)
	defer cancel()

	status, err := s.node.Control.Status(ctx, &proto.StatusRequest{})
	if err != nil {
		return nil, client.ExplainCallError(s.node.Address, err)
	}
	return status, nil
}
