package volumescmd

import (
	"context"
	"path/filepath"

	"kineshim/backup/backupflags"
	"kineshim/cmd/shimctl/internal/client"
	"kineshim/proto"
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
