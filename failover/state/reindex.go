package state

import (
	"errors"
	"slices"
	"time"

	"kineshim/internal/damage"
	"kineshim/internal/damage/damagepb"
	"kineshim/internal/record"
	"kineshim/postgres"
)

const (
	// reindexRetry is the pause after a failed rebuild, as after a lock timeout.
	reindexRetry = 10 * time.Second
	// reindexPatience is how long a rebuild may delay an urgent scrub.
	reindexPatience = 30 * time.Second
	// maxReindexPlaces limits the pending work. It is enough for several verdicts.
	maxReindexPlaces = 512
)

// Reindex lists indexes to rebuild.
type Reindex struct {
	// Table is true if the indexes of kine's table must be rebuilt.
	Table bool
	// Places names the other relations whose indexes must be rebuilt.
	Places []damage.Place
	// Duplicates is true if the tables in which any primary has found duplicate keys must be tried again.
	Duplicates bool
}

// Empty reports whether there is no index to rebuild.
func (r Reindex) Empty() bool { return !r.Table && len(r.Places) == 0 && !r.Duplicates }

// Reindexing is what this node must rebuild as soon as it is the primary.
type Reindexing struct {
	pending Reindex
	retry   backoff
	// duplicateKeys is the last error that reported those. Only a successful rebuild clears it.
	duplicateKeys error
	// duplicatesDue lasts from a promotion until a rebuild succeeds.
	duplicatesDue bool
}

// promoted schedules a rebuild, which reads the duplicate keys that are stored with the data. Those
// may have changed under another primary.
func (r *Reindexing) promoted() {
	r.duplicateKeys = nil
	r.duplicatesDue = true
	r.retry.until = time.Time{}
}

// planReindex schedules the indexes of what is damaged on the other node, in two cases:
//
//   - That node has been the primary. If it read a lost page, it marked the page's index entries as
//     dead. WAL has brought the marks here, where they take effect with the promotion.
//   - Its clone was damaged too. Only a standby reads entries that are marked as dead, so a stale
//     index page may pass the scrub here, and fail it in every clone.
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

// ReindexWithdrawn takes findings that are withdrawn. While a fault lasted, this node may have
// marked index entries as dead itself.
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

	due := s.possibleReindex()
	due.Duplicates = s.Reindexing.duplicatesDue && s.Postgres.Data.Damage.Scope() <= damage.Applications
	return due
}

// ReindexMustStop reports whether a rebuild that has run for so long has to give way.
func (s *State) ReindexMustStop(ran time.Duration) bool {
	delaysUrgentScrub := s.Scrubs.Urgent && ran > reindexPatience
	return s.Requests.yielding() || delaysUrgentScrub
}

// DuplicateKeys returns an error if this primary has found that an application's table contradicts its
// unique index. No scrub finds that, and none may pass meanwhile.
func (s *State) DuplicateKeys() error {
	if !s.Primary.Session.Engine {
		return nil
	}
	return s.Reindexing.duplicateKeys
}

// EndReindex takes the result of a rebuild. A scrub reports duplicate keys when they appear or are gone.
func (s *State) EndReindex(tried Reindex, err error, now time.Time) {
	hadDuplicates := s.DuplicateKeys() != nil
	s.Reindexing.end(tried, err, now)

	if hasDuplicates := s.DuplicateKeys() != nil; hasDuplicates != hadDuplicates {
		s.Scrubs.ScrubBy(now)
	}
}

// end takes the result for the places. The table gets one attempt, because requests wait for it.
func (r *Reindexing) end(tried Reindex, err error, now time.Time) {
	if tried.Table {
		r.pending.Table = false
	}
	if err == nil || errors.Is(err, postgres.ErrDuplicateKeys) {
		r.duplicateKeys = err
	}
	if err != nil {
		r.retry.failed(err, reindexRetry, now)
		return
	}

	r.retry = backoff{}
	if tried.Duplicates {
		r.duplicatesDue = false
	}
	done := func(p damage.Place) bool { return slices.Contains(tried.Places, p) }
	r.pending.Places = slices.DeleteFunc(slices.Clone(r.pending.Places), done)
}
