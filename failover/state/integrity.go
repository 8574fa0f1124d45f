package state

import (
	"time"

	"kineshim/failover/decide"
	"kineshim/failover/postgres"
	"kineshim/internal/damage"
	"kineshim/internal/record"
	pb "kineshim/proto"
)

const (
	// scrubAfterStart lets k3s start first. A clean stop doesn't show that the disk kept the data, so
	// every start is followed by a scrub.
	scrubAfterStart = 15 * time.Second
	scrubEvery      = 24 * time.Hour
	// scrubRetry is the pause after a scrub that couldn't finish. It doubles up to maxScrubRetry.
	scrubRetry, maxScrubRetry = 5 * time.Second, time.Hour
	// urgentPause, and ten times the scrub's duration, pass before symptoms cause another one. That
	// limits the cost of symptoms that no scrub confirms.
	urgentPause = 10 * time.Second
	// After maxDamagedClones that were damaged again before any scrub passed, the next waits for
	// damagedClonePause: either disk may be at fault.
	maxDamagedClones  = 2
	damagedClonePause = 10 * time.Minute
)

// Extent is how far the table has got: its last row and the version of its users and roles, by a WAL
// position. Within a history, both only grow.
type Extent struct {
	Row    int64
	Access uint64
	LSN    record.LSN
}

// Lacks reports whether a table that was read with all WAL up to replayed has lost what another copy
// had by then.
func (e Extent) Lacks(other Extent, replayed record.LSN) bool {
	return other.LSN != 0 && other.LSN <= replayed && (e.Row < other.Row || e.Access < other.Access)
}

// Table is what is known about the table since PostgreSQL started.
type Table struct {
	// Checked: it has been compared with its digests. Check tracks the attempts.
	Checked bool
	Check   Failure
	// Extent was last asked for at ExtentAt, when a standby had replayed up to Replayed.
	Extent   Extent
	ExtentAt time.Time
	Replayed record.LSN
	// ExtentKnown: that read succeeded.
	ExtentKnown bool
	// UnloadedSince is when a streaming standby was first seen without its replica; zero: it has one.
	UnloadedSince time.Time
}

// Scrubs schedules the scrubs, and has the last one's result.
type Scrubs struct {
	// Due is when the next one starts. Urgent: it follows a symptom.
	Due    time.Time
	Urgent bool
	// Started and Finished count them. Progress is the running one's.
	Started, Finished uint64
	Progress          postgres.Progress
	// Failure is why the last one couldn't finish; "": it did.
	Failure string
	// Symptoms is PostgreSQL's last count of them.
	Symptoms int64

	failures       int
	noUrgentBefore time.Time
	damagedClones  int
	noCloneBefore  time.Time
}

// ScrubBy moves the next scrub forward to the given time.
func (s *Scrubs) ScrubBy(at time.Time) {
	if s.Due.IsZero() || at.Before(s.Due) {
		s.Due = at
	}
}

// Suspect takes a symptom, and reports whether it is the first that asks for the next scrub.
func (s *State) Suspect(now time.Time) bool {
	c := &s.Scrubs
	if c.Urgent || s.Postgres.Data.Damage.Scope > damage.Applications {
		return false
	}
	c.Urgent = true
	if c.ScrubBy(now); now.Before(c.noUrgentBefore) {
		c.Due = c.noUrgentBefore
	}
	return true
}

// CannotScrub returns why no scrub can run at the moment; "" if one can.
func (s *State) CannotScrub() string {
	switch r := &s.Requests; {
	case r.SwitchTo != "" || r.Migrating || r.Leaving: // on a primary, a scrub writes a little WAL
		return "the node is handing over or stopping"
	case s.Primary.Session.Engine:
		return ""
	case s.Postgres.Data.Damage.Scope != damage.None:
		return "the data is known to be damaged"
	case !s.Streams() || !s.Postgres.Table.Checked:
		return "the node is neither a serving primary nor a streaming standby"
	}
	return ""
}

// BeginScrub starts a scrub if one is due.
func (s *State) BeginScrub(now time.Time) (pace damage.Pace, ok bool) {
	c := &s.Scrubs
	if c.Due.IsZero() || now.Before(c.Due) || s.CannotScrub() != "" {
		return 0, false
	}
	if pace = damage.Gentle; c.Urgent {
		pace = damage.Urgent
	}
	c.Due, c.Urgent = now.Add(scrubEvery), false
	c.Started++
	if session := &s.Primary.Session; pace == damage.Urgent && session.Engine && session.urgentScrub == 0 {
		session.urgentScrub = c.Started
	}
	return pace, true
}

// scrubbedAsPrimary reports whether an urgent scrub has ended since the promotion, and otherwise asks for
// one. A damaged primary's reads can mark live index entries as dead, which reaches the standby through
// WAL, but has no effect there until it is promoted. Its clone would therefore pass as intact, and the
// nodes would keep replacing each other's data.
func (s *State) scrubbedAsPrimary(now time.Time) bool {
	number := s.Primary.Session.urgentScrub
	if number == 0 {
		s.Scrubs.Urgent = true
		s.Scrubs.ScrubBy(now)
	}
	return number != 0 && s.Scrubs.Finished >= number
}

// ReindexDue reports whether this primary must rebuild the table's indexes, because its clone was damaged.
// A primary skips the index entries that it has marked as dead, but a standby doesn't. So a stale index
// page may pass the scrub here, and fail it in every clone.
func (s *State) ReindexDue() bool {
	i := s.Peer.Last.GetIntegrity()
	return s.Primary.Session.Engine && DamageOf(s.Peer.Last) > damage.Applications && i.DamagedAgain() &&
		i.GetRepairedUnixMilli() != s.Primary.ReindexedFor
}

// End takes a scrub's result, after any finding has been recorded.
func (s *Scrubs) End(pace damage.Pace, err error, began, now time.Time) {
	s.Finished, s.Progress, s.Failure = s.Started, postgres.Progress{}, ""
	if pace == damage.Urgent {
		s.noUrgentBefore = now.Add(urgentPause + 10*now.Sub(began))
	}
	switch {
	case err == nil:
		s.failures, s.damagedClones = 0, 0
	case damage.In(err).Scope == damage.None:
		s.Failure = err.Error()
		s.ScrubBy(now.Add(min(scrubRetry<<min(s.failures, 10), maxScrubRetry)))
		s.failures++
	}
}

// Damaged takes a finding, and reports whether it is worse than what was known.
func (p *Postgres) Damaged(f damage.Finding) bool {
	if f.Scope <= p.Data.Damage.Scope {
		return false
	}
	if p.Data.Damage.Scope == damage.None {
		p.DamageFound++
	}
	p.Data.Damage = f
	return true
}

// Repaired notes that a clone has replaced damaged data. The old data is kept until a scrub has passed.
func (s *State) Repaired(r postgres.Repair, now time.Time) {
	c := &s.Scrubs
	s.Postgres.Data.Repair, c.noUrgentBefore = r, time.Time{}
	c.ScrubBy(now)
	if c.damagedClones++; c.damagedClones >= maxDamagedClones {
		c.noCloneBefore = now.Add(damagedClonePause)
	}
}

// PeerExtent returns the other node's extent if its WAL positions mean the same as those of this node,
// which is in recovery; otherwise zero.
func (s *State) PeerExtent(rec *record.Record) Extent {
	m, pg := s.Peer.Last, &s.Postgres
	if s.Role() != decide.Standby || m.GetDataDamaged() || m.GetSystemId() != pg.Data.SystemID ||
		m.GetTimeline() != pg.Obs.Timeline {
		return Extent{}
	}
	// After a forced promotion, two histories can have a timeline with the same number.
	if !s.followsRecord(rec) && forcedSince(rec, lastServed(rec)) {
		return Extent{}
	}
	i := m.GetIntegrity()
	return Extent{Row: i.GetTableRow(), Access: i.GetTableAccess(), LSN: record.LSN(i.GetTableLsn())}
}

// LacksPeersRows reports whether the last extent is short of the other node's.
func (s *State) LacksPeersRows(rec *record.Record) bool {
	t := &s.Postgres.Table
	return t.ExtentKnown && t.Extent.Lacks(s.PeerExtent(rec), t.Replayed)
}

// PeerExtentIsNewer reports whether the other node has more rows, in WAL that is replayed by now, than
// this one had at its last read.
func (s *State) PeerExtentIsNewer(rec *record.Record) bool {
	pg := &s.Postgres
	return pg.Table.ExtentKnown && pg.Table.Extent.Lacks(s.PeerExtent(rec), max(pg.Table.Replayed, pg.Obs.ReplayLSN))
}

// ExtentPending reports whether a standby that receives no more WAL has yet to read its final extent.
func (s *State) ExtentPending() bool {
	pg := &s.Postgres
	return s.Role() == decide.Standby && !s.Streams() && pg.Data.Damage.Scope != damage.Keys &&
		(pg.Table.ExtentAt.IsZero() || pg.Table.Replayed < pg.Obs.ReplayLSN)
}

// DamageOf returns the scope of the damage that a node reports.
func DamageOf(m *pb.NodeState) damage.Scope {
	if !m.GetDataDamaged() {
		return damage.None
	}
	return damage.ParseScope(m.GetIntegrity().GetDamageScope())
}
