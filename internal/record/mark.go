package record

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
)

// Mark is the end of a member's committed history, short enough for every hello. Members compare marks
// to detect a split: two majorities that have committed different events, as with a copied voter.
type Mark struct {
	Generation string `json:"generation,omitempty"`
	// Index is the last entry of the Raft log that the member has applied.
	Index uint64 `json:"index"`
	// Epoch and Event are the epoch and the digest of its last event.
	Epoch uint64 `json:"epoch"`
	Event string `json:"event"`
}

// digestBytes is enough to tell one history's events from another's.
const digestBytes = 8

// digest must stay the same in all versions.
func (e Event) digest() string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%d %d %q %q", e.AtUnixMilli, e.Epoch, e.Kind, e.Node))
	return hex.EncodeToString(sum[:digestBytes])
}

// Mark returns the mark of the record after the log entry index; zero if it has no events.
func (r *Record) Mark(index uint64) Mark {
	if len(r.History) == 0 {
		return Mark{}
	}

	last := r.History[len(r.History)-1]
	return Mark{Generation: r.GenerationID, Index: index, Epoch: last.Epoch, Event: last.digest()}
}

// Contradicts reports whether the record after the log entry index lacks an event that another member
// has committed by then. Only the member that has applied at least as much can tell. Different
// generations are expected to differ.
func (r *Record) Contradicts(index uint64, other Mark) bool {
	canCompare := other.Event != "" && len(r.History) > 0 && other.Generation == r.GenerationID
	if !canCompare || index < other.Index {
		return false
	}

	// Each later event has taken an entry of the log.
	first, maxLaterEvents := r.History[0], index-other.Index
	reachesBack := first.Kind == Init || first.Epoch < other.Epoch || maxLaterEvents < uint64(len(r.History))
	if !reachesBack {
		return false
	}

	for _, e := range slices.Backward(r.History) {
		if e.Epoch == other.Epoch && e.digest() == other.Event {
			return false
		}
	}
	return true
}
