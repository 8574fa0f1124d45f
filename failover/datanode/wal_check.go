package datanode

import (
	"time"

	"kineshim/failover/state"
	"kineshim/internal/damage"
)

// ApplyWALScan takes the result of a Postgres.CheckWAL that began in the state before. A suspect
// record is stored as a finding, so that it outlasts a restart. The finding is withdrawn only by a
// scan that began after that record.
//
// The result is discarded if the standby has followed again, or has been promoted by force.
func (n *Node) ApplyWALScan(before *state.State, err error) {
	apply := func(event func(*state.State, time.Time)) {
		n.Transact(func(v *View) {
			sameWAL := v.Current(before.Token()) && v.SameUpstream(before.Token())
			if sameWAL && v.Record.Primary == n.Other {
				event(v.State, v.Now)
			}
		})
	}

	found := damage.Verdict{}.With(damage.In(err))
	passed := damage.Verdict{}.With(before.Standby.WALCheck.Suspect)
	hasResult := err == nil || len(found) > 0
	if hasResult && len(found)+len(passed) > 0 {
		n.revise(apply, found, passed)
	}

	apply(func(s *state.State, _ time.Time) { s.WALScanned(err) })
	n.Decide.Send()
}

// AcceptCorruptWAL lets a node serve after an operator has given up the WAL that it can't replay. Its
// data is intact up to there.
func (n *Node) AcceptCorruptWAL() {
	if n.State().Postgres.Data.Damage.HasCorruptWAL() {
		n.Remedied(damage.Finding.IsCorruptWAL)
	}
}
