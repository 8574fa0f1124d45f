package state

import (
	"fmt"
	"time"

	"kineshim/failover/decide"
	"kineshim/internal/damage"
	"kineshim/internal/record"
)

// WALCheck tracks whether a frozen standby can replay all the WAL that it has acknowledged. The zero
// value has nothing to check.
//
// Only a clean scan, or the replay itself, ends the doubt. A replay that has stopped moving proves
// nothing: it may be slow, or have reached the partial record with which the WAL may end.
type WALCheck struct {
	// End is the end of the WAL that is to be checked; 0 after a clean scan.
	End   record.LSN
	Since time.Time
	// Suspect is the finding about a record that the replay had not passed; zero if there is none.
	Suspect damage.Finding
	// Failure is why the last scan had no result; nil if it had one.
	Failure error
}

// Froze notes that the standby has stopped receiving WAL at a position.
func (s *State) Froze(end record.LSN, now time.Time) {
	s.UpstreamChanged(Frozen, now)
	s.Run.Obs.ReceiveLSN = max(s.Run.Obs.ReceiveLSN, end)
	s.Standby.WALCheck = WALCheck{End: end, Since: now}
}

// WALScanned takes the result of a scan.
func (s *State) WALScanned(err error) {
	check := &s.Standby.WALCheck
	switch found := damage.In(err); {
	case err == nil:
		*check = WALCheck{}
	case found.IsCorruptWAL():
		check.Suspect, check.Failure = found, nil
	default:
		check.Failure = err
	}
}

// WALScanIsDue reports whether a scan could end the doubt. A suspect record isn't read again, because a
// disk that has returned wrong bytes once may return them to the replay.
func (s *State) WALScanIsDue() bool {
	check := &s.Standby.WALCheck
	if suspectAt, _ := check.Suspect.Unreplayable(); check.Suspect.IsCorruptWAL() {
		return s.Run.Obs.ReplayLSN > suspectAt
	}
	return s.WALIsUnchecked()
}

// WALIsUnchecked reports whether neither a scan nor the replay has reached the end of the WAL.
func (s *State) WALIsUnchecked() bool { return s.Standby.WALCheck.End > s.Run.Obs.ReplayLSN }

// walUncheckedFor is decide.Local.WALUncheckedFor.
func (s *State) walUncheckedFor(now time.Time) time.Duration {
	if !s.WALIsUnchecked() {
		return 0
	}
	return Since(now, s.Standby.WALCheck.Since)
}

// WALCheckObstacle returns why the scan has no result; "" if it has one, or has only just begun.
func (s *State) WALCheckObstacle(now time.Time) string {
	check := &s.Standby.WALCheck
	switch {
	case !s.WALIsUnchecked():
		return ""
	case check.Failure != nil:
		return fmt.Sprintf("the WAL from %s to %s was acknowledged, but can't be checked (%q)",
			s.Run.Obs.ReplayLSN, check.End, check.Failure)
	case !check.Suspect.IsCorruptWAL() && s.walUncheckedFor(now) > decide.WALCheckPatience:
		return fmt.Sprintf("the WAL from %s to %s was acknowledged, and is still being checked",
			s.Run.Obs.ReplayLSN, check.End)
	}
	return ""
}

// DoubtsWAL reports whether a promotion is known to lose acknowledged WAL, or may lose some.
func (s *State) DoubtsWAL(now time.Time) bool {
	return s.Postgres.Data.Damage.HasCorruptWAL() || s.WALCheckObstacle(now) != ""
}

// endOutdatedForce ends a forced promotion that may lose more than the operator was shown.
func (s *State) endOutdatedForce(now time.Time) {
	if !s.Requests.ForceUntil.IsZero() && !s.Requests.ForceAcceptsWALLoss && s.DoubtsWAL(now) {
		s.Requests.ForceUntil = time.Time{}
	}
}
