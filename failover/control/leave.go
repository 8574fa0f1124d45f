package control

import (
	"cmp"
	"context"
	"strings"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/decide"
	"kineshim/failover/peer"
	"kineshim/failover/state"
)

const (
	// standbyTimeout limits how long a stopping primary waits for its standby. It allows for crash
	// recovery or a rewind on a slow disk.
	standbyTimeout = 30 * time.Second
	// LeaveTimeout is what Leave needs: the wait for the standby, and a switchover that starts at its end.
	LeaveTimeout = standbyTimeout + state.SwitchoverTimeout + 5*time.Second
)

// Leave prepares for the exit of this process. A primary hands its role over, and first waits for a
// standby that is restarting or catching up. It keeps serving until then. Leave returns when the
// handover is done or impossible, or when ctx is done. cause is for the history.
//
// shortenReplay prepares PostgreSQL's next start. It is called only where it can delay no handover.
func Leave(ctx context.Context, n *datanode.Node, cause string, shortenReplay func(context.Context)) {
	if why := handOver(ctx, n, cause); why != "" {
		n.Log.Warn("stopping without a switchover: the datastore may be unavailable until this node is back", "why", why)
		if n.Gate.IsOpen() {
			shortenReplay(ctx)
		}
	}

	n.Update(func(s *state.State, _ time.Time) { s.Requests.Leaving = true })
	n.Decide.Send()
	peer.Exchange(ctx, n)

	// The primary now knows, so it neither waits for this node's disk nor hands over to it.
	if local := &n.View().In.Local; local.Role == decide.Standby && local.Streaming {
		shortenReplay(ctx)
	}
}

// handOver returns why this node is still the primary; "" if it isn't.
func handOver(ctx context.Context, n *datanode.Node, cause string) string {
	patience, cancel := context.WithTimeout(ctx, standbyTimeout)
	defer cancel()

	for mayWaive := true; ; {
		// A switchover in progress serves the same purpose.
		datanode.Await(ctx, func() bool { return n.State().Requests.SwitchTo == "" })
		in := awaitStandby(patience, n, mayWaive)
		if mayWaive && in.NeedsWaiver() {
			mayWaive = false // a stop gets one attempt
			end := pairWithoutWitness(ctx, n)
			defer end()
			continue
		}

		switch {
		case in.Record.Primary != n.Self:
			return ""
		case !in.CanHandOver():
			return whyNoHandOver(in)
		}
		// When all machines shut down together, this node never serves again, so it doesn't wait for that.
		r, err := switchOver(ctx, n, n.Other, cause, func() bool { return true })
		switch in := &n.View().In; {
		case r.GetDone():
			return ""
		case err != nil:
			return err.Error()
		// Otherwise the standby has stopped at the same moment, or has taken over by itself.
		case in.Record.Primary == n.Self && (in.CanHandOver() || patience.Err() != nil):
			return r.GetReason()
		}
	}
}

// awaitStandby waits until a handover is possible or no longer expected, or until ctx is done. It
// returns the last state that it has seen.
func awaitStandby(ctx context.Context, n *datanode.Node, mayWaive bool) (in *decide.Input) {
	show := func(why string) { n.Update(func(s *state.State, _ time.Time) { s.Requests.StopDelayedBy = why }) }
	defer show("")
	logged := false
	datanode.Await(ctx, func() bool {
		in = &n.View().In
		possible := in.CanHandOver() || (mayWaive && in.NeedsWaiver())
		if possible || !in.MayHandOverSoon() {
			return true
		}
		why := whyNoHandOver(in)
		if show(why); !logged {
			n.Log.Info("waiting for the standby before stopping", "why", why, "timeout", standbyTimeout)
			logged = true
		}
		return false
	})
	return in
}

func whyNoHandOver(in *decide.Input) string {
	return cmp.Or(in.Peer.Replay, strings.Join(decide.NotArmed(in), "; "), "the standby can't take over")
}
