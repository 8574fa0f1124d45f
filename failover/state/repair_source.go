package state

import (
	"slices"
	"time"

	"kineshim/internal/damage"
	"kineshim/internal/damage/damagepb"
	"kineshim/internal/record"
	pb "kineshim/proto"
)

// This file has what a primary does before its copy may replace a damaged one: it rebuilds indexes,
// and scrubs its own databases.

const (
	// sourceScrubValidFor is how long that scrub counts, if the clone has to wait.
	sourceScrubValidFor = time.Hour
	// reindexRetry is the pause after a failure, such as a lock timeout.
	reindexRetry = 10 * time.Second
	// reindexPatience is how long a rebuild may delay an urgent scrub.
	reindexPatience = 30 * time.Second
	// maxReindexPlaces is enough for several verdicts.
	maxReindexPlaces = 512
)

// peerDamage changes with each of the other node's findings and clones.
type peerDamage struct {
	scope      damage.Scope
	findings   int
	repairedAt int64
}

// sourceScrub tracks the scrub that a clone waits for.
type sourceScrub struct {
	// firstScrub is the number of the first one that counts; 0: none was requested.
	firstScrub uint64
	// hurried: there is no failover meanwhile, so that one reads only our own databases, at full speed.
	hurried bool
	// passedAt is when those have passed. Until then, err is why the last scrub couldn't tell.
	passedAt time.Time
	err      error
}

func (s *sourceScrub) scrubEnded(number uint64, r damage.Report, now time.Time) {
	if s.firstScrub == 0 || number < s.firstScrub || !s.passedAt.IsZero() {
		return
	}
	s.err = r.OwnErr
	if r.OwnErr == nil && r.Found.Scope() <= damage.Applications {
		s.passedAt = now
	}
}

// notePeerDamage reacts to what the other node has last reported.
func (s *State) notePeerDamage(env *Env) {
	i := s.Peer.Last.GetIntegrity()
	reported := peerDamage{DamageOf(s.Peer.Last), len(i.GetFindings()), i.GetRepairedUnixMilli()}
	if reported != s.Peer.damage && env.Record.Initialized() {
		s.Peer.damage = reported
		s.Primary.Session.source = sourceScrub{}
		s.planReindex(env.Record)
	}
	if reported.scope <= s.Postgres.Data.Damage.Scope() || !s.Primary.Session.Engine || s.Tenure.Granted() {
		return
	}
	// The first scrub runs even if no clone can follow, because this is the only good copy now.
	if s.Primary.Session.source.firstScrub == 0 || i.GetRepairObstacle() == "" {
		s.requireSourceScrub(reported.scope > damage.Applications, env.Now)
	}
}

// requireSourceScrub asks for a scrub, unless one is coming or has passed recently.
func (s *State) requireSourceScrub(hurried bool, now time.Time) {
	source := &s.Primary.Session.source
	tooSlow := hurried && !source.hurried && source.passedAt.IsZero()
	if source.firstScrub != 0 && !tooSlow && Since(now, source.passedAt) < sourceScrubValidFor {
		return
	}
	*source = sourceScrub{firstScrub: s.Scrubs.Started + 1, hurried: hurried}
	s.Scrubs.Urgent = s.Scrubs.Urgent || hurried
	s.Scrubs.ScrubBy(now)
}

// sourceObstacle is RepairObstacle on the primary.
func (s *State) sourceObstacle() (obstacle string, cause error) {
	source, peer := s.Primary.Session.source, DamageOf(s.Peer.Last)
	reindexes, reindexErr := !s.possibleReindex().Empty(), s.Reindexing.retry.err
	switch {
	case reindexes && reindexErr == nil:
		return pb.RepairChecking, nil
	// Waiting costs no failover, and the standby's finding is the only durable record of this work.
	case reindexes && peer <= damage.Applications && !source.hurried:
		return pb.RepairReindexFailed, reindexErr
	case !source.passedAt.IsZero():
		return "", nil
	case source.err == nil:
		return pb.RepairChecking, nil
	case peer == damage.Keys: // no copy is worse than that
		return "", nil
	}
	return pb.RepairUnverified, source.err
}

// unfitAsSource returns why the data here must not replace the standby's; "" if it may.
func (s *State) unfitAsSource(q *pb.BeginRebuildRequest, now time.Time) string {
	own, peer := s.Postgres.Data.Damage.Scope(), s.Peer.Last
	knownDamage := own != damage.None || q.Damaged || peer.GetDataDamaged()
	switch {
	case !q.HasData && peer != nil && !peer.DataComplete:
		return ""
	case own > damage.Applications, own != damage.None && !q.KnowsSourceDamage:
		return "the data here is damaged, and must not replace another copy"
	case s.Run.Observing.Last != nil: // a copy might fail the same queries
		return "PostgreSQL does not answer queries here"
	// Lost writes call for a scrub too. A primary that has lost WAL may have kept pages that were
	// written after it, and then the standby has the only intact copy.
	case !knownDamage && !q.LostWrites:
		return ""
	}
	s.requireSourceScrub(true, now)
	obstacle, _ := s.sourceObstacle()
	// A mere suspicion must not cost the failover for as long as scrubs fail.
	if obstacle == "" || !knownDamage && obstacle != pb.RepairChecking {
		return ""
	}
	return "the data here is being verified first"
}

// Reindex lists indexes to rebuild.
type Reindex struct {
	// Table: those of kine's table.
	Table  bool
	Places []damage.Place
}

// Empty reports whether it lists none.
func (r Reindex) Empty() bool { return !r.Table && len(r.Places) == 0 }

// Reindexing is what this node must rebuild as soon as it is the primary.
type Reindexing struct {
	pending Reindex
	retry   backoff
}

// planReindex has two reasons. A primary that reads a lost page marks its index entries as dead, and
// WAL brings the marks here, where they take effect with the promotion. And only a standby reads such
// entries, so a stale index page may pass the scrub on a primary, and fail it in every clone.
func (s *State) planReindex(rec *record.Record) {
	wasPrimary := slices.ContainsFunc(rec.Forks, func(f record.Fork) bool { return f.Primary == s.Other })
	cloneWasDamaged := s.Peer.Last.GetIntegrity().DamagedAgain()
	if !wasPrimary && !cloneWasDamaged {
		return
	}
	r := &s.Reindexing
	for _, f := range damagepb.Verdict(s.Peer.Last) {
		if f.Check == damage.Inherited {
			continue
		}
		r.retry = backoff{}
		if cloneWasDamaged && f.Scope > damage.Applications {
			r.pending.Table = true
		}
		r.add(f.Place)
	}
}

// ReindexWithdrawn takes findings that are withdrawn. While a fault lasted, this node may have marked
// index entries as dead itself.
func (s *State) ReindexWithdrawn(withdrawn damage.Verdict) {
	if s.Postgres.Data.Promotion.Epoch == 0 {
		return
	}
	for _, f := range withdrawn {
		s.Reindexing.add(f.Place)
	}
}

func (r *Reindexing) add(place damage.Place) {
	places := r.pending.Places
	if place != (damage.Place{}) && !slices.Contains(places, place) && len(places) < maxReindexPlaces {
		r.pending.Places = append(slices.Clone(places), place)
	}
}

// possibleReindex is empty while our own databases are damaged. The rebuild checks an application's
// table itself, because a finding in one of its indexes is a reason to proceed.
func (s *State) possibleReindex() Reindex {
	if s.Postgres.Data.Damage.Scope() > damage.Applications {
		return Reindex{}
	}
	return s.Reindexing.pending
}

// ReindexDue returns what to rebuild now.
func (s *State) ReindexDue(now time.Time) Reindex {
	if !s.Primary.Session.Engine || s.Requests.yielding() || s.Reindexing.retry.waits(now) {
		return Reindex{}
	}
	return s.possibleReindex()
}

// ReindexMustStop reports whether a rebuild that has run for so long has to give way.
func (s *State) ReindexMustStop(ran time.Duration) bool {
	return s.Requests.yielding() || s.Scrubs.Urgent && ran > reindexPatience
}

// End takes the result for the places. The table gets one attempt, because requests wait for it.
func (r *Reindexing) End(tried Reindex, err error, now time.Time) {
	if tried.Table {
		r.pending.Table = false
	}
	if err != nil {
		r.retry.failed(err, reindexRetry, now)
		return
	}
	r.retry = backoff{}
	done := func(p damage.Place) bool { return slices.Contains(tried.Places, p) }
	r.pending.Places = slices.DeleteFunc(slices.Clone(r.pending.Places), done)
}
