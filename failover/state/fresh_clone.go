package state

import "kineshim/postgres"

// Failed starts count as damage only if a copy of the primary's data does start. Otherwise the cause is
// elsewhere, such as a PostgreSQL that was built without the primary's compression method.

// The pause between clones that don't start is a number of failed starts, during which the status shows
// PostgreSQL's error. They are retryMax apart, so it doubles from about a minute to about an hour.
const firstReclonePause, maxReclonePause = 12, 720

// FreshClone reports whether this process has cloned the data, and no scrub has passed since. A start
// proves too little, because the WAL that this PostgreSQL can't replay may arrive a moment later. An
// earlier process's clone doesn't count: a power cut may have damaged it.
func (p *Postgres) FreshClone() bool {
	return p.cloned && p.Data.What == postgres.Cloned && p.Data.Verified == postgres.Verified{}
}

// ClonedUnstartable notes that a clone has replaced data that didn't start. If that was a fresh clone
// too, the next clone waits. Otherwise ConfirmRepair may return why.
func (p *Postgres) ClonedUnstartable(why string, wasFreshClone bool) {
	if wasFreshClone {
		p.reclonePause = min(max(firstReclonePause, 2*p.reclonePause), maxReclonePause)
		return
	}
	p.unconfirmedRepair, p.reclonePause = why, 0
}

// ConfirmRepair follows a successful start. It returns what was wrong with the data that a clone has just
// replaced, or "" if the start confirms no repair.
func (p *Postgres) ConfirmRepair() (found string) {
	found, p.unconfirmedRepair = p.unconfirmedRepair, ""
	return found
}

// recloneWaits reports whether a failed start must not lead to another clone yet.
func (p *Postgres) recloneWaits() bool {
	return p.FreshClone() && p.FailedStarts <= p.reclonePause
}
