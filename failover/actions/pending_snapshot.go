package actions

import (
	"context"
	"errors"
	"fmt"

	"kineshim/failover/datanode"
	"kineshim/failover/decide"
	"kineshim/postgres"
)

// decide/pending_snapshot.go explains these actions.

// startFollowing starts a standby that needs WAL from the primary before it accepts sessions. Like
// every start, it ends with a frozen standby.
func startFollowing(ctx context.Context, n *datanode.Node) error {
	return startBy(ctx, n, func(ctx context.Context, progress func(postgres.Progress)) error {
		if err := n.Postgres.StartFollowing(ctx, progress); err != nil {
			return err
		}
		if _, err := n.Postgres.Freeze(ctx); err != nil {
			return errors.Join(err, stopImmediately(ctx, n))
		}
		return nil
	})
}

// finishRecoveryAndStart starts the primary's PostgreSQL after ErrSnapshotPending.
func finishRecoveryAndStart(
	ctx context.Context, n *datanode.Node, in *decide.Input, progress func(postgres.Progress),
) error {
	n.Log.Warn("finishing the recovery of the primary's data without a standby's checks",
		"why", postgres.ErrSnapshotPending)
	if err := finishRecovery(ctx, n, in); err != nil {
		return err
	}

	err := n.Postgres.Start(ctx, progress)
	if errors.Is(err, postgres.ErrSnapshotPending) { // not wrapped: the diagnosis was wrong
		return fmt.Errorf("finishing the recovery did not help: %v", err)
	}
	return err
}

func finishRecovery(ctx context.Context, n *datanode.Node, in *decide.Input) error {
	if in.RecoveryNeedsNewTimeline() {
		return n.Postgres.FinishRecoveryOnNewTimeline(ctx, in.Record.Epoch)
	}
	return n.Postgres.FinishRecovery(ctx)
}
