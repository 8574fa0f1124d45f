package state

import (
	"time"

	"kineshim/failover/decide"
)

// ShutdownWaiverTimeout ends a shutdown's waiver if the agent is still running, because another part
// of the node doesn't stop. The standby has long stopped waiting for it by then.
const ShutdownWaiverTimeout = time.Minute

// WaiveWitness lets the record be paired without the witness, for one SwitchoverTimeout. It reports
// false while an earlier waiver is in effect, so that repeated requests can't prolong the pairing.
func (r *Requests) WaiveWitness(now time.Time) bool {
	if r.waiver(now) != decide.NoWaiver {
		return false
	}

	r.waivedUntil = now.Add(SwitchoverTimeout)
	return true
}

// WaiveWitnessForShutdown lets the record be paired without the witness until the agent stops.
// Repeated calls don't prolong that.
func (r *Requests) WaiveWitnessForShutdown(now time.Time) {
	if r.shutdownUntil.IsZero() {
		r.shutdownUntil = now.Add(ShutdownWaiverTimeout)
	}
}

// EndWaiver ends a handover's waiver early, unless a switchover is using it.
func (r *Requests) EndWaiver(now time.Time) {
	if r.waiver(now) == decide.WaiverActive && r.SwitchTo == "" {
		r.waivedUntil = now
	}
}

func (r *Requests) waiver(now time.Time) decide.Waiver {
	switch {
	case now.Before(r.shutdownUntil):
		return decide.WaiverForShutdown
	case r.waivedUntil.IsZero():
		return decide.NoWaiver
	case now.Before(r.waivedUntil):
		return decide.WaiverActive
	}
	return decide.WaiverExpired
}

// forgetWaiver clears an expired waiver once no pairing rests on it.
func (s *State) forgetWaiver(in *decide.Input) {
	proposes := in.Pairing || s.Lanes[RaftLane].Running == decide.Propose
	mayBePaired := in.Record.Primary == in.Self && (in.Record.Paired() || proposes)
	witnessIsBack := in.Raft.Leads() && in.WitnessCanVote()

	if in.Request.Waiver == decide.WaiverExpired && (!mayBePaired || witnessIsBack) {
		s.Requests.waivedUntil = time.Time{}
	}
}
