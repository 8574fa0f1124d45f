package restore_test

import (
	"context"

	pb "kineshim/proto"
	"kineshim/volumes/recovery"
	"kineshim/volumes/restore"
)

// Package recovery imports restore, so only an external test can connect it to the simulation.
func init() {
	restore.RunRecovery = func(ctx context.Context, r restore.Restorer, o restore.Observer) error {
		destination := recovery.Destination{Extractor: r.Extractor, Backups: r.Backups, Close: func() error { return nil }}
		recoverer := recovery.Recoverer{
			Restorer: r, Snapshot: o.Snapshot,
			Open: func(context.Context, func(int64)) (recovery.Destination, error) { return destination, nil },
			Loss: func(context.Context) (*pb.LossVerdict, error) { return o.Verdict(r.Host.Server), nil },
		}
		return recoverer.Run(ctx)
	}
}
