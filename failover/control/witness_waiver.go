package control

import (
	"context"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/decide"
	"kineshim/failover/state"
)

// shutdownPairingTimeout limits how long a shutdown waits for the pairing, because the battery is
// running out. A pairing takes one write to each server's disk.
const shutdownPairingTimeout = 3 * time.Second

// pairWithoutWitness prepares a requested switchover, if only the witness stands in its way; see
// decide.Waiver. It returns when the record is paired, or won't be. The caller calls end after the
// switchover.
func pairWithoutWitness(ctx context.Context, n *datanode.Node) (end func()) {
	waived := false
	n.Transact(func(v *datanode.View) { waived = v.In.NeedsWaiver() && v.Requests.WaiveWitness(v.Now) })
	if waived {
		n.Log.Warn("handing over without the witness: if a server fails meanwhile, the datastore is unavailable",
			"timeout", state.SwitchoverTimeout)
		n.Decide.Send()
	}

	datanode.Await(ctx, func() bool {
		in := &n.View().In
		return in.Record.Paired() || in.Request.Waiver != decide.WaiverActive || !in.ReadyButForWitness()
	})

	return func() {
		if waived {
			n.Update(func(s *state.State, now time.Time) { s.Requests.EndWaiver(now) })
			n.Decide.Send()
		}
	}
}

// PairForShutdown makes a primary whose standby is in sync leave the record paired, whether or not
// the witness can vote. It returns when the record is paired and stays so, or won't be in time. The
// caller then stops the agent, which ends the waiver.
func PairForShutdown(n *datanode.Node) {
	ctx, cancel := context.WithTimeout(context.Background(), shutdownPairingTimeout)
	defer cancel()

	datanode.Await(ctx, func() (done bool) {
		n.Transact(func(v *datanode.View) {
			in := &v.In
			if in.Record.Paired() || in.ReadyButForWitness() {
				v.Requests.WaiveWitnessForShutdown(v.Now)
			}

			// A decision to go solo may predate the waiver. If the agent stopped now, that would be the
			// last entry.
			mayChange := v.Plan.Raft.Action != decide.None || v.Lanes[state.RaftLane].Running != decide.None
			staysPaired := in.Record.Paired() && !mayChange
			standbyIsGone := in.Peer.Silent > in.Timing.ReplicationStall

			done = staysPaired || standbyIsGone || in.Record.Primary != in.Self
		})
		n.Decide.Send()
		return done
	})
}
