package decide

import "fmt"

// gateClosedBecause returns why the gate must be closed, whatever the lease is; "" if it may be
// open.
func gateClosedBecause(in *Input) string {
	local, rec := &in.Local, in.Record
	switch {
	case in.Raft.Void != "":
		return in.Raft.Void
	case !rec.Initialized():
		return "the cluster is not initialized"
	case !in.isPrimary():
		return rec.Primary + " is the primary"
	// Each node may be a solo primary in its own history, and their epochs can't be compared.
	case in.Raft.SplitFromOther && in.Raft.LeaseLeft <= 0:
		return "the cluster is split, and this side has no majority"
	case in.Peer.Epoch > rec.Epoch:
		return fmt.Sprintf("%s reports epoch %d, but the record here is still in epoch %d",
			in.Other, in.Peer.Epoch, rec.Epoch)
	case in.keysWrong() && !local.Engine:
		return in.Self + " cannot serve: " + WhyKeysWrong
	case local.Disowned:
		return in.Self + " cannot serve, and yields to " + in.Other
	case local.Role == Standby && in.notPromotableBecause() != "":
		return in.Self + " cannot serve: " + in.notPromotableBecause()
	case AwaitsOther(in) != "":
		return AwaitsOther(in)
	case local.Role == Standby && !in.checked():
		return "the data is being verified"
	case local.Role != Primary:
		return "PostgreSQL is " + string(local.Role)
	case !in.serves():
		return "PostgreSQL has not been promoted in this epoch"
	case !local.Session:
		return "PostgreSQL has just started"
	case !local.EpochCommitted:
		return "waiting for the epoch's first commit to become durable"
	case !local.Engine:
		return "the engine is starting"
	case rec.Provisional():
		return "the standby may still take over, because the timeline is not in the record yet"
	case rec.Timeline == 0 && in.timelineTaken():
		return fmt.Sprintf("timeline %d belongs to an earlier epoch", local.Timeline)
	case rec.Timeline != local.Timeline && !in.mayServeUnrecorded():
		return "the timeline is not in the record yet"
	case rec.Solo() && !in.Pairing && !in.Confirmed:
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
	cannotRecord := in.Record.Timeline == 0 && !in.Raft.Leads()
	return in.Local.Served || cannotRecord
}
