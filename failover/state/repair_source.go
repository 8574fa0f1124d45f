package state

import (
	"time"

	"kineshim/internal/damage"
	pb "kineshim/proto"
)

// A copy must never be replaced by a worse one. Otherwise: node2 finds a damaged page in a
// template, and is cloned from node1, whose keys are damaged without its knowledge. The only intact
// keys are gone.
//
// So before a primary is the source of a repair, it rebuilds the indexes that the standby's damage
// may have affected (reindex.go), and then scrubs its own databases.

// sourceScrubValidFor is how long a passed scrub permits a clone that has to wait.
const sourceScrubValidFor = time.Hour

// peerDamage summarizes the other node's damage. It changes with each of that node's findings and
// clones.
type peerDamage struct {
	scope      damage.Scope
	findings   int
	repairedAt int64
}

// sourceScrub tracks the primary's scrub that a clone waits for.
type sourceScrub struct {
	// firstScrub is the number of the first scrub that starts after the request. It is 0 without a
	// request.
	firstScrub uint64
	// hurried is true if there is no failover until the clone. The scrub then reads only our own
	// databases, at full speed.
	hurried bool
	// passedAt is when a scrub found our own databases intact. It is zero until then.
	passedAt time.Time
	// err is why the last scrub had no result, if it had none.
	err error
}

func (s *sourceScrub) requested() bool { return s.firstScrub != 0 }
func (s *sourceScrub) passed() bool    { return !s.passedAt.IsZero() }

// scrubEnded takes the result of any scrub.
func (s *sourceScrub) scrubEnded(number uint64, report damage.Report, now time.Time) {
	answersRequest := s.requested() && number >= s.firstScrub
	if !answersRequest || s.passed() {
		return
	}

	s.err = report.OwnErr
	if report.OwnErr == nil && report.Found.Scope() <= damage.Applications {
		s.passedAt = now
	}
}

// notePeerDamage prepares this node to be the source of a repair, if the other node reports worse
// damage.
func (s *State) notePeerDamage(env *Env) {
	integrity := s.Peer.Last.GetIntegrity()
	reported := peerDamage{DamageOf(s.Peer.Last), len(integrity.GetFindings()), integrity.GetRepairedUnixMilli()}
	if reported != s.Peer.damage && env.Record.Initialized() {
		s.Peer.damage = reported
		s.Primary.Session.source = sourceScrub{} // only a scrub that follows the finding counts
		s.planReindex(env.Record)
	}

	hasBetterCopy := s.Postgres.Data.Damage.Scope() < reported.scope
	if !hasBetterCopy || !s.Primary.Session.Engine || s.Tenure.Granted() {
		return
	}

	// The first scrub runs even if no clone can follow, because this is the only good copy now.
	cloneCanFollow := integrity.GetRepairObstacle() == ""
	if cloneCanFollow || !s.Primary.Session.source.requested() {
		failoverIsLost := reported.scope > damage.Applications
		s.requireSourceScrub(failoverIsLost, env.Now)
	}
}

// requireSourceScrub asks for a scrub, unless one is coming or has passed recently.
func (s *State) requireSourceScrub(hurried bool, now time.Time) {
	source := &s.Primary.Session.source
	tooSlow := hurried && !source.hurried && !source.passed()
	expired := Since(now, source.passedAt) >= sourceScrubValidFor
	if source.requested() && !tooSlow && !expired {
		return
	}

	*source = sourceScrub{firstScrub: s.Scrubs.Started + 1, hurried: hurried}
	if hurried {
		s.Scrubs.Urgent = true
	}

	s.Scrubs.ScrubBy(now)
}

// sourceObstacle returns why this primary delays the standby's repair; see RepairObstacle.
func (s *State) sourceObstacle() (obstacle string, cause error) {
	source, standbyDamage := &s.Primary.Session.source, DamageOf(s.Peer.Last)

	if !s.possibleReindex().Empty() {
		reindexErr := s.Reindexing.retry.err
		if reindexErr == nil {
			return pb.RepairChecking, nil
		}

		// The standby's finding is the only durable record of this work, and the clone would erase it.
		failoverWorks := standbyDamage <= damage.Applications && !source.hurried
		if failoverWorks {
			return pb.RepairReindexFailed, reindexErr
		}
	}

	switch {
	case source.passed():
		return "", nil
	case source.err == nil:
		return pb.RepairChecking, nil
	case standbyDamage == damage.Keys: // even an unverified copy is no worse than wrong keys
		return "", nil
	}
	return pb.RepairUnverified, source.err
}

// unfitAsSource returns why the data here must not replace the standby's; "" if it may.
func (s *State) unfitAsSource(request *pb.BeginRebuildRequest, now time.Time) string {
	// Older releases don't set HasData, so the standby's last state must agree.
	standby := s.Peer.Last
	standbyIsEmpty := !request.HasData && standby != nil && !standby.DataComplete
	if standbyIsEmpty {
		return ""
	}

	// A standby that knows of damage in an application's database here sets its own copy aside.
	ownDamage := s.Postgres.Data.Damage.Scope()
	standbyIsUnaware := ownDamage != damage.None && !request.KnowsSourceDamage
	if ownDamage > damage.Applications || standbyIsUnaware {
		return "the data here is damaged, and must not replace another copy"
	}
	if s.Run.Observing.Last != nil { // a copy might fail the same queries
		return "PostgreSQL does not answer queries here"
	}

	// Lost writes call for a scrub too. A primary that has lost WAL may have kept pages that were
	// written after it, and then the standby has the only intact copy.
	knownDamage := ownDamage != damage.None || request.Damaged || standby.GetDataDamaged()
	if !knownDamage && !request.LostWrites {
		return ""
	}

	s.requireSourceScrub(true, now)
	obstacle, _ := s.sourceObstacle()
	verified := obstacle == ""
	attemptFailed := !verified && obstacle != pb.RepairChecking

	// A mere suspicion must not cost the failover for as long as scrubs fail.
	if verified || (attemptFailed && !knownDamage) {
		return ""
	}
	return "the data here is being verified first"
}
