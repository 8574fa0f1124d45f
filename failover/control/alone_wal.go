package control

import (
	"context"
	"fmt"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/decide"
	"kineshim/internal/damage"
	"kineshim/internal/record"
	pb "kineshim/proto"
)

// aloneScanTimeout leaves time to respond before shimctl gives up. A scan that takes longer counts as
// failed.
const aloneScanTimeout = 3 * time.Second

// addWALLoss adds to a preview what a standby has acknowledged and may be unable to replay. It leaves
// replication as it is, since the operator may only be looking.
func addWALLoss(ctx context.Context, n *datanode.Node, v *datanode.View, known *record.Record,
	r *pb.PreviewAloneResponse,
) {
	var err error
	switch stored := corruptWAL(v); {
	case stored.IsCorruptWAL():
		err = stored
	case known.Primary != n.Self && v.In.Local.Role != decide.Primary:
		err = scanWAL(ctx, n)
	}
	if err == nil {
		return
	}

	r.Safe, r.LossMs = false, 0
	if found := damage.In(err); found.IsCorruptWAL() {
		r.LossBytes, r.LossKnown = lossWithCorruptWAL(v, found, r.LossKnown), true
		r.Reason = explainCorruptWAL(n.Self, found)
		return
	}
	r.LossBytes, r.LossKnown = 0, false
	r.Reason = fmt.Sprintf("on %s, the WAL that was acknowledged and not yet replayed can't be checked (%q). "+
		"The commits in it may be lost.", n.Self, err)
}

// scanWAL returns in time even if a read hangs.
func scanWAL(ctx context.Context, n *datanode.Node) error {
	ctx, cancel := context.WithTimeout(ctx, aloneScanTimeout)
	defer cancel()

	result := make(chan error, 1)
	n.Go(func() { result <- n.Postgres.CheckWAL(ctx) })
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return fmt.Errorf("no result within %v; try again when the replay has caught up", aloneScanTimeout)
	}
}
