package decide

import "fmt"

// gateClosedBecause returns why the gate must be closed, whatever the lease is; "" if it may be
// open.
func gateClosedBecause(in *Input) string {
	l, r := &in.Local, in.Record
	switch {
	case in.Raft.Void != "":
		return in.Raft.Void
	case !r.Initialized():
		return "the cluster is not initialized"
	case !in.isPrimary():
		return r.Primary + " is the primary"
	case in.Peer.Epoch > r.Epoch:
		return fmt.Sprintf("%s reports epoch %d, but the record here is still in epoch %d", in.Other, in.Peer.Epoch, r.Epoch)
	case in.keysWrong() && !l.Engine:
		return "this node cannot serve: " + whyKeysWrong
	case l.Disowned:
		return "this node cannot serve, and yields to " + in.Other
	case l.Role == Standby && in.notPromotableBecause() != "":
		return "this node cannot serve: " + in.notPromotableBecause()
	case AwaitsOther(in) != "":
		return AwaitsOther(in)
	case l.Role == Standby && !in.checked():
		return "the data is being verified"
	case l.Role != Primary:
		return "PostgreSQL is " + string(l.Role)
	case !in.serves():
		return "PostgreSQL has not been promoted in this epoch"
	case !l.Session:
		return "PostgreSQL has just started"
	case !l.EpochCommitted:
		return "waiting for the epoch's first commit to become durable"
	case !l.Engine:
		return "the engine is starting"
	case r.Provisional():
		return "the standby may still take over, because the timeline is not in the record yet"
	case r.Timeline == 0 && in.timelineTaken():
		return fmt.Sprintf("timeline %d belongs to an earlier epoch", l.Timeline)
	case r.Timeline != l.Timeline && !in.mayServeUnrecorded():
		return "the timeline is not in the record yet"
	case r.Solo() && !in.Pairing && !in.Confirmed:
		return "no majority has confirmed the cluster record since this process started"
	case in.Request.SwitchTo != "":
		return "switching over to " + in.Request.SwitchTo
	case in.Request.Migrating:
		return "moving to a new database on " + in.Other
	case in.Request.Stopping:
		return "stopping"
	case in.reliefBecause() != "":
		return in.reliefBecause()
	}
	return ""
}

// mayServeUnrecorded reports whether this node may serve on a timeline that the record doesn't
// have. The record certainly says solo, so no other node can take over, and the timeline is
// recorded only for future standbys. If this node has not served in this epoch yet, it records the
// timeline first. It skips that only if it can't, because the witness was lost just after it voted
// for the promotion.
func (in *Input) mayServeUnrecorded() bool {
	if !in.Record.Solo() || !in.Confirmed || in.Pairing {
		return false
	}
	return in.Local.Served || in.Record.Timeline == 0 && !in.Raft.Leads()
}
