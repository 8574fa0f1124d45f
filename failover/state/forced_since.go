package state

import (
	"slices"

	"kineshim/internal/record"
)

// HistoryForked reports whether the in-memory replica may hold rows that this node's database lacks.
// Forced promotions from before the replica was loaded, or before the last pairing, don't count: the
// history has had a new lineage ID since, by which replicas of another history are recognized.
func (s *State) HistoryForked(r *record.Record) bool {
	return forcedSince(r, max(s.Postgres.ReplicaEpoch, lastServed(r)))
}

// forcedSince reports whether a forced promotion, or one with unverified WAL, has begun an epoch
// after the given one, or may have: the record's history is limited, and beyond its end the worst
// is assumed.
//
// It decides whether the replica is still valid. Ordinary promotions lose nothing durable, and a
// move to a new database keeps every row, so the replica remains part of the history. A forced
// promotion may lose rows on either node.
//
// See also lastServed.
func forcedSince(r *record.Record, epoch uint64) bool {
	for _, e := range slices.Backward(r.History) {
		switch {
		case e.Epoch <= epoch:
			return false
		case mayLoseWrites(e):
			return true
		case e.Kind == record.Init:
			return false
		}
	}
	return true
}

func mayLoseWrites(e record.Event) bool {
	notes := e.Notes()
	forced := e.Kind == record.Force && !notes.Fallback
	return forced || e.Kind == record.Alone || notes.Unverified
}

// LastForced returns the epoch of the last such promotion that the record still has, or 0.
func LastForced(r *record.Record) uint64 {
	for _, e := range slices.Backward(r.History) {
		if mayLoseWrites(e) {
			return e.Epoch
		}
	}
	return 0
}

// lastServed returns the latest epoch in which an engine is known to have served data from which
// this node's data descend; 0 if the record proves none. That engine has already taken earlier
// forced promotions into account, by assigning a new lineage ID.
//
// The proof is a pairing, because only a primary with a running engine proposes one. Without this,
// a process that has just started would have to assume a forced promotion somewhere beyond the
// retained history, and each start of a primary would cancel all watches on the other node.
func lastServed(r *record.Record) uint64 {
	for _, e := range slices.Backward(r.History) {
		if e.Kind == record.Pair {
			return e.Epoch
		}
	}
	return 0
}
