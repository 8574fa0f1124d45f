package record

import (
	"math"
	"slices"
)

// This file is the only place that draws conclusions for the failover rules from the history. All
// versions must draw the same ones. failover/INVARIANTS.md says what each phase permits.

// Phase says who may serve, and who may be promoted.
type Phase int

const (
	// PhaseUninitialized means that there has never been a primary.
	PhaseUninitialized Phase = iota
	// PhasePromoting means that the epoch has no timeline yet, and that there is no fallback.
	PhasePromoting
	// PhaseProvisional means that the epoch is provisional and has no timeline yet. The primary must
	// not serve, and the other data node is the fallback.
	PhaseProvisional
	// PhaseFallbackTooLate means that the epoch began with a fallback that was committed after the
	// other node's timeline. Apply accepts a Force in any state, so it can't refuse one that was
	// delayed. The other node may have served in between, so this epoch's primary must not serve.
	PhaseFallbackTooLate
	// PhaseSolo means that the timeline is recorded, and that only the primary is in sync.
	PhaseSolo
	// PhasePaired means that both data nodes are in sync.
	PhasePaired
)

// EpochState is what the events since the last pairing say about the current epoch. If the history
// no longer goes back that far, it assumes the worst.
type EpochState struct {
	Phase Phase

	// Fallback is what the other node needs to take over. It is zero except in PhaseProvisional.
	Fallback Fallback
	// MayRetryProvisional is true in the first provisional epoch since the pairing, if its primary is
	// known to have every acknowledged write.
	MayRetryProvisional bool
	// MayDisown is true if disowning this epoch would make the other node the fallback.
	MayDisown bool
	// TimelinesToSkip is how many timelines the primary must skip at its promotion, because the other
	// node may have begun them in provisional epochs.
	TimelinesToSkip uint32

	// TakeoverPending is true if the epoch has no timeline yet, and began with verified WAL while both
	// nodes had every acknowledged write.
	TakeoverPending bool
	// MustCheckLostWrites is true from an unverified promotion until the next pairing. Acknowledged
	// writes may exist only on the other node, and no operator has agreed to lose them.
	MustCheckLostWrites bool
	// LossyEpoch is the latest epoch since the pairing whose promotion may have lost writes, because it
	// was unverified or an operator forced it; 0 if there is none.
	LossyEpoch uint64
	// ForcedByOperator is true from a forced promotion or serve --alone until the next pairing.
	ForcedByOperator bool

	// PairedOnLastTimeline is true if no timeline has been recorded since a pairing.
	PairedOnLastTimeline bool
}

// Fallback is what the fallback's data must have.
type Fallback struct {
	// Timeline is the one on which it was last in sync.
	Timeline uint32
	// LSN is the end of the WAL that it must have; 0 if the record doesn't say.
	LSN LSN
}

// EpochState decodes the history. It reads no event before the last pairing.
func (r *Record) EpochState() EpochState {
	past := r.summarize()
	state := EpochState{
		Phase:                r.phase(&past),
		MayDisown:            past.attempts.followPairing && past.attempts.mayHaveServed,
		TimelinesToSkip:      past.timelinesToSkip,
		MustCheckLostWrites:  past.unverifiedPromotion,
		LossyEpoch:           past.lossyEpoch,
		ForcedByOperator:     past.forcedByOperator,
		PairedOnLastTimeline: past.pairedOnLastTimeline,
	}

	verified := !past.unverifiedPromotion
	if state.Phase == PhaseProvisional {
		state.Fallback = Fallback{Timeline: r.timelineAt(past.attempts.pairedEpoch), LSN: past.attempts.tookOverAt}
		state.MayRetryProvisional = verified && past.attempts.timelines == 1
	}

	bothHadAllWrites := past.onlyPromotionsSinceSync || state.Phase == PhaseProvisional
	state.TakeoverPending = r.Timeline == 0 && verified && bothHadAllWrites
	return state
}

func (r *Record) phase(past *summary) Phase {
	switch {
	case !r.Initialized():
		return PhaseUninitialized
	case r.Paired():
		return PhasePaired
	case r.Timeline != 0:
		return PhaseSolo
	case past.fallbackTooLate:
		return PhaseFallbackTooLate
	case past.attempts.allowFallback():
		return PhaseProvisional
	}
	return PhasePromoting
}

// timelineAt returns the last timeline that was recorded up to the end of the epoch.
func (r *Record) timelineAt(epoch uint64) uint32 {
	for _, fork := range slices.Backward(r.Forks) {
		if fork.Epoch <= epoch {
			return fork.Timeline
		}
	}
	return 0
}

// summary accumulates events, oldest first. EpochState explains most of its fields.
type summary struct {
	attempts attempts
	// onlyPromotionsSinceSync is true if only Promote has followed a pairing or a fallback.
	onlyPromotionsSinceSync bool

	fallbackTooLate      bool
	timelinesToSkip      uint32
	unverifiedPromotion  bool
	lossyEpoch           uint64
	forcedByOperator     bool
	pairedOnLastTimeline bool
}

// summarize folds the history from the last pairing on, which makes all earlier events irrelevant.
func (r *Record) summarize() summary {
	if len(r.History) == 0 {
		return summary{unverifiedPromotion: r.Initialized(), forcedByOperator: r.Initialized(), lossyEpoch: math.MaxUint64}
	}

	first := len(r.History) - 1
	for first > 0 && r.History[first].Kind != Pair {
		first--
	}

	// Unless the first event is Init or Pair, an unverified promotion may have been dropped before it.
	past := summary{unverifiedPromotion: true, forcedByOperator: true, lossyEpoch: r.History[first].Epoch}
	for _, e := range r.History[first:] {
		past.add(e)
	}
	return past
}

func (s *summary) add(e Event) {
	notes := e.Notes()
	if notes.UnverifiedPromotion {
		s.unverifiedPromotion = true
	}
	if isLossy(e.Kind, notes) {
		s.lossyEpoch = e.Epoch
	}
	if isForcedByOperator(e.Kind, notes) {
		s.forcedByOperator = true
	}

	switch e.Kind {
	case Pause, Resume, Revoke, Raise: // roles, voters and timelines are unchanged

	case Init:
		*s = summary{}

	case Pair:
		*s = summary{onlyPromotionsSinceSync: true, pairedOnLastTimeline: true}
		s.attempts = attempts{followPairing: true, pairedEpoch: e.Epoch}

	case Promote: // a fallback that restarts before its promotion must still skip the timelines
		s.attempts.add(notes)
		s.fallbackTooLate = false

	case Force:
		s.timelinesToSkip = 0
		if s.attempts.allowFallback() {
			s.timelinesToSkip = s.attempts.timelines
		}
		s.fallbackTooLate = notes.Fallback && !s.attempts.allowFallback()
		s.onlyPromotionsSinceSync = notes.Fallback
		s.attempts = attempts{}

	case Timeline:
		s.endTakeover()
		s.attempts.mayHaveServed = true
		s.pairedOnLastTimeline = false

	case Alone, Migrate:
		s.endTakeover()
		s.attempts = attempts{}
		s.fallbackTooLate = false

	default: // Solo and Replace
		s.endTakeover()
		s.attempts = attempts{}
	}
}

func (s *summary) endTakeover() { s.onlyPromotionsSinceSync, s.timelinesToSkip = false, 0 }

// isLossy reports whether an event begins an epoch that may lack acknowledged writes.
func isLossy(kind Kind, notes Notes) bool {
	return isForcedByOperator(kind, notes) || notes.UnverifiedPromotion
}

func isForcedByOperator(kind Kind, notes Notes) bool {
	return (kind == Force && !notes.Fallback) || kind == Alone
}

// LastLossyEpoch returns the latest epoch that the history shows to be unverified or forced by an
// operator, or 0. Unlike EpochState.LossyEpoch, it outlasts a pairing, and assumes nothing.
func (r *Record) LastLossyEpoch() uint64 {
	for _, e := range slices.Backward(r.History) {
		if isLossy(e.Kind, e.Notes()) {
			return e.Epoch
		}
	}
	return 0
}
