package state

import (
	"slices"
	"time"

	"kineshim/failover/decide"
	"kineshim/internal/damage"
	"kineshim/internal/damage/damagepb"
	"kineshim/postgres"
	pb "kineshim/proto"
)

const (
	// maxRepairClones allows one more clone after the source has rebuilt its indexes. A finding that
	// survives that is on the source, or this disk keeps failing.
	maxRepairClones = 2
	// cloneRetry is the pause after a failed repair, during which the standby streams again.
	cloneRetry = 15 * time.Second
	// recheckRetry is the pause after a recheck without a result.
	recheckRetry = 5 * time.Second
)

// Repairs is about getting rid of this node's own damage: by a recheck, which repeats the checks that
// found it, or else by a clone.
type Repairs struct {
	// SpaceChecked is true if the free space was checked after the damage was found.
	SpaceChecked bool
	// NoSpace is why a clone doesn't fit, or nil.
	NoSpace error
	// SetAside lists the data directories that only an operator may delete.
	SetAside []string

	// requests counts the start of the process, each shimctl verify, and each return of free space. A
	// restart of PostgreSQL doesn't count, or a finding that only shows after a promotion would cause one
	// promotion after another.
	requests, answered uint64
	// errorsOnly is true if the recheck covers only the findings that rest on an error.
	errorsOnly     bool
	recheck, clone backoff
	// extraClone is true if an operator allows one clone beyond maxRepairClones.
	extraClone bool
}

// RecheckPending reports whether a recheck has been requested, and has not ended.
func (r *Repairs) RecheckPending() bool { return r.answered < r.requests }

// RetryRepairs asks for a recheck, and allows another attempt at whatever has failed.
func (s *State) RetryRepairs() {
	r, data := &s.Repairs, &s.Postgres.Data
	s.Reindexing.retry.until = time.Time{}
	s.Postgres.reclonePause = 0
	if len(data.Damage) == 0 {
		return
	}

	r.requests++
	r.errorsOnly = false
	r.clone = backoff{}
	r.extraClone = data.Repair.Clones >= maxRepairClones
}

// SpaceReturned asks for a recheck of the findings that a lack of space may have caused.
func (s *State) SpaceReturned() {
	r := &s.Repairs
	if !slices.ContainsFunc(s.Postgres.Data.Damage, damage.Finding.RestsOnError) {
		return
	}

	if unfinished := r.RecheckPending() || r.recheck.err != nil; !unfinished {
		r.errorsOnly = true
	}
	r.requests++
}

// CloneSpaceChecked takes the reason why a clone doesn't fit, or nil. When it begins to fit, a recheck
// precedes the clone.
func (s *State) CloneSpaceChecked(noSpace error) {
	r := &s.Repairs
	if r.NoSpace != nil && noSpace == nil {
		s.SpaceReturned()
	}
	r.SpaceChecked, r.NoSpace = true, noSpace
}

// FindingsToRecheck returns the findings that the next recheck covers.
func (s *State) FindingsToRecheck() damage.Verdict {
	if s.Repairs.errorsOnly {
		return s.Postgres.Data.Damage.Where(damage.Finding.RestsOnError)
	}
	return s.Postgres.Data.Damage
}

// CanRecheck reports whether PostgreSQL is in recovery, or serves.
func (s *State) CanRecheck() bool {
	recovers := s.Role() == decide.Standby && !s.Primary.Promoting && !s.Run.ObsAt.IsZero()
	return (recovers || s.Primary.Session.Engine) && !s.Requests.yielding()
}

// RecheckDue reports whether a recheck must start.
func (s *State) RecheckDue(now time.Time) bool {
	r := &s.Repairs
	retries := r.recheck.err != nil && !r.recheck.waits(now)
	return (r.RecheckPending() || retries) && s.CanRecheck()
}

// EndRecheck takes the state before a recheck, and the error that has left it without a result, if any.
func (s *State) EndRecheck(before *State, err error, now time.Time) {
	r := &s.Repairs
	r.answered = before.Repairs.requests
	s.Scrubs.Progress = postgres.Progress{}
	if err == nil || s.Postgres.Data.Damage.Scope() <= damage.Applications { // scrubs repeat those checks
		r.recheck = backoff{}
		return
	}

	if damage.LacksResources(err) { // nothing announces free memory or descriptors, so the pause doesn't grow
		r.recheck = backoff{}
	}
	r.recheck.failed(err, recheckRetry, now)
}

// awaitsResources reports whether a shortage may explain all findings, and has prevented their recheck.
func (s *State) awaitsResources() bool {
	all := s.Postgres.Data.Damage
	return damage.LacksResources(s.Repairs.recheck.err) && len(all.Where(damage.Finding.RestsOnError)) == len(all)
}

// CloneFailed delays the next attempt to repair the data. The pause grows only if each attempt
// interrupts a working failover.
func (s *State) CloneFailed(err error, now time.Time) {
	scope := s.Postgres.Data.Damage.Scope()
	if scope > damage.Applications {
		s.Repairs.clone = backoff{}
	}
	if scope != damage.None {
		s.Repairs.clone.failed(err, cloneRetry, now)
	}
}

// Repaired notes that a clone has replaced damaged data, and asks for a scrub of the copy.
func (s *State) Repaired(now time.Time) {
	s.Repairs.clone, s.Repairs.extraClone = backoff{}, false
	s.Scrubs.noUrgentBefore = time.Time{}
	s.Scrubs.ScrubBy(now)
}

// RepairObstacle returns why this node delays the repair of the worse copy, as in
// Integrity.RepairObstacle, and the error behind that, if there is one.
func (s *State) RepairObstacle(now time.Time) (obstacle string, cause error) {
	r, data := &s.Repairs, &s.Postgres.Data
	switch {
	case s.needsManualHandover(now):
		return pb.RepairHandoverLimit, nil
	case s.Role() == decide.Primary && s.Peer.Last.GetDataDamaged():
		return s.sourceObstacle()
	case s.Role() == decide.Primary || len(data.Damage) == 0:
		return "", nil
	case r.RecheckPending() || !r.SpaceChecked:
		return pb.RepairChecking, nil
	case data.Repair.Clones >= maxRepairClones && !r.extraClone:
		return pb.RepairGaveUp, nil
	case r.NoSpace != nil:
		return pb.RepairNoSpace, r.NoSpace
	case s.awaitsResources():
		return pb.RepairChecking, s.Repairs.recheck.err
	case r.clone.waits(now):
		return pb.RepairCloneFailed, r.clone.err
	}
	return "", nil
}

// PreviousMayBeOnlyCopy reports whether the data that a clone has replaced must be set aside. What a
// second repair replaces is only a clone that has failed its scrub.
func (s *State) PreviousMayBeOnlyCopy() bool {
	data := &s.Postgres.Data
	inApplication := func(f damage.Finding) bool { return f.Scope == damage.Applications }
	both := slices.Concat(data.Damage, damagepb.Verdict(s.Peer.Last))
	return !s.Clones() && data.Repair.Clones < maxRepairClones && slices.ContainsFunc(both, inApplication)
}

// PreviousIsExpendable reports whether the data that a clone has replaced may be deleted for its
// space, before a scrub has verified everything.
func (s *State) PreviousIsExpendable() bool {
	pg := &s.Postgres
	known := !pg.Inspecting && pg.Unread == "" && pg.Data.Complete && !s.Clones()
	followsRepair := pg.Data.Repair.Clones > 0 || pg.unconfirmedRepair != ""
	return known && !followsRepair && max(pg.Data.Damage.Scope(), DamageOf(s.Peer.Last)) < damage.Applications
}

// Clones reports whether a clone is in progress.
func (s *State) Clones() bool { return s.Lanes[PostgresLane].Running == decide.Clone }

// Rebuilds reports whether a clone or a rewind is in progress.
func (s *State) Rebuilds() bool { return s.Clones() || s.Lanes[PostgresLane].Running == decide.Rewind }
