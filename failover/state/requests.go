package state

import (
	"time"

	"kineshim/failover/decide"
)

const (
	// SwitchoverTimeout aborts a switchover, and so limits the time without a primary.
	SwitchoverTimeout = 10 * time.Second
	// unableTimeout aborts a switchover whose target has become unable to take over.
	unableTimeout = time.Second
	// automaticSwitchoverPause follows a switchover that no operator asked for: if it failed or didn't
	// help, it isn't repeated immediately.
	automaticSwitchoverPause = time.Minute
)

// Requests is what operators have asked for and is still in progress. The rules see it as
// decide.OperatorRequest.
type Requests struct {
	// SwitchTo is the node that is to become the primary, until switchUntil. Drained: the engine has
	// been stopped for that, and the standby has every write.
	SwitchTo    string
	switchUntil time.Time
	Drained     bool
	// SwitchWhy is the reason for the switchover, for the history.
	SwitchWhy string
	// unableSince is when that node became unable to take over; zero: it is able.
	unableSince time.Time
	// noSwitchoverUntil delays the next automatic switchover.
	noSwitchoverUntil time.Time
	// waivedUntil is when a handover's decide.Waiver expires; zero: there is none.
	waivedUntil time.Time
	// shutdownUntil is the same for a shutdown's waiver.
	shutdownUntil time.Time
	// ForceUntil is how long a forced promotion of this node is tried; zero: none is wanted.
	ForceUntil time.Time
	// ForceAcceptsWALLoss is true if its operator was shown that WAL here is corrupt or unchecked.
	ForceAcceptsWALLoss bool
	// AcceptLoss: an operator wants this primary to serve its damaged table.
	AcceptLoss bool
	// Replace is the member that is being replaced; "": none. Pairing is suspended meanwhile.
	Replace string
	// Restores counts the snapshots that are being restored or imported.
	Restores int
	// DatabaseLoads counts the same for applications' databases. It only appears in the status.
	DatabaseLoads int
	// Migrating: the other node is taking over with a new database. WritesStopped: nothing is written
	// to this one anymore.
	Migrating, WritesStopped bool
	// UpgradeTo is the major version of PostgreSQL to which this standby is copying the databases;
	// 0: it isn't. UpgradeStep describes the current step.
	UpgradeTo   int
	UpgradeStep string
	// StopDelayedBy is why this primary, which is asked to stop, can't hand over yet; "": it isn't
	// waiting for that.
	StopDelayedBy string
	// Leaving: this process is about to exit, and starts nothing new.
	Leaving bool
}

// BeginSwitchover closes the gate at the next decision.
func (r *Requests) BeginSwitchover(to, why string, now time.Time) {
	r.SwitchTo, r.SwitchWhy, r.switchUntil, r.Drained = to, why, now.Add(SwitchoverTimeout), false
}

func (r *Requests) beginAutomaticSwitchover(to, why string, now time.Time) (began bool) {
	stops := r.Leaving || r.waiver(now) == decide.WaiverForShutdown
	if r.SwitchTo != "" || stops || now.Before(r.noSwitchoverUntil) {
		return false
	}

	r.noSwitchoverUntil = now.Add(automaticSwitchoverPause)
	r.BeginSwitchover(to, why, now)
	return true
}

// endSwitchover clears a switchover that has succeeded or failed. It returns a failed one's target.
func (r *Requests) endSwitchover(in *decide.Input, now time.Time) (failed string) {
	if r.SwitchTo == "" {
		return ""
	}

	switch {
	case in.CanHandOver():
		r.unableSince = time.Time{}
	case r.unableSince.IsZero():
		r.unableSince = now
	}
	if in.Record.Primary == in.Self {
		if now.Before(r.switchUntil) && Since(now, r.unableSince) < unableTimeout {
			return ""
		}
		failed = r.SwitchTo
	}

	r.SwitchTo, r.SwitchWhy, r.Drained, r.unableSince = "", "", false, time.Time{}
	r.EndWaiver(now)
	return failed
}

func (r *Requests) input(now time.Time) decide.OperatorRequest {
	return decide.OperatorRequest{
		SwitchTo: r.SwitchTo, Drained: r.Drained, Force: now.Before(r.ForceUntil), Stopping: r.Leaving,
		Replace: r.Replace, Migrating: r.Migrating, WritesStopped: r.WritesStopped, AcceptLoss: r.AcceptLoss,
		ForceAcceptsWALLoss: r.ForceAcceptsWALLoss && now.Before(r.ForceUntil), Waiver: r.waiver(now),
	}
}
