package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"kineshim/backup/archive"
	"kineshim/backup/catalog"
	"kineshim/backup/descent"
	"kineshim/internal/timers"
)

const (
	// recentSlack allows for the other node's clock in a listing of the newest objects.
	recentSlack = time.Minute
	// behindPatience is how long a primary must lack stored revisions to count as rolled back. Its job
	// may have outdated data until the next tick.
	behindPatience = 3 * maxTick
)

// checkRecent precedes each upload. A virtual machine that is resumed with its memory continues its
// session, perhaps with its old clock, so only the destination knows what was stored since.
func (s *session) checkRecent(ctx context.Context) error {
	_, chain := s.known()
	since := time.Now()
	if last := chain.Last().Time; last.Before(since) {
		since = last
	}
	revision, _ := s.data.Position()
	recent, err := s.archive.ListSince(ctx, s.history, since.Add(-recentSlack))
	if err != nil {
		return err
	}
	return s.checkContinuity(ctx, recent, revision)
}

// checkContinuity returns nil if the session may add to its history. If it must not, the job is
// replaced with one for a branch. revision is the live one from before the listing.
func (s *session) checkContinuity(ctx context.Context, listed catalog.Catalog, revision int64) error {
	if branch := listed.LastBranch(s.history); branch != s.history {
		return s.moveTo(ctx, branch)
	}
	own := listed.In(s.history)
	if len(own.Of(catalog.Unreadable)) > 0 {
		return fmt.Errorf("the folder %s can't be read: check its permissions", s.history)
	}
	end := own.End(s.history)
	result, err := s.findDescent(ctx, own, end)
	switch {
	case archive.IsUnreadable(err), errors.Is(err, archive.ErrWrongKey):
		s.reportMissing(broken(err))
	case err != nil:
		return fmt.Errorf("compare the backup with the live data: %w", err)
	case result == descent.Diverges:
		return s.branch(ctx, catalog.Diverged, end)
	case result == descent.Descends:
		s.m.mu.Lock()
		defer s.m.mu.Unlock()
		s.proven = max(s.proven, end, revision)
		return nil
	}
	return s.branch(ctx, catalog.Gap, end)
}

func (s *session) findDescent(ctx context.Context, own catalog.Catalog, end int64) (descent.Result, error) {
	if reached, err := s.awaitRevision(ctx, end); err != nil {
		return descent.Unknown, err
	} else if !reached {
		return descent.Diverges, nil
	}
	s.m.mu.Lock()
	proven := s.proven
	s.m.mu.Unlock()
	if end <= proven {
		return descent.Descends, nil
	}
	return descent.Check{
		Archive: s.archive, History: s.history, Stored: own, Live: s.data, Journal: s.journal, Proven: proven, End: end,
	}.Run(ctx)
}

// awaitRevision waits until this node has a stored revision. It returns false if the primary lacks it.
func (s *session) awaitRevision(ctx context.Context, stored int64) (reached bool, _ error) {
	began := time.Now()
	lackingSince := began
	for {
		switch revision, _ := s.data.Position(); {
		case revision >= stored:
			return true, nil
		case time.Since(began) > flushPatience:
			return false, fmt.Errorf("this node has revision %d, and the backup %d", revision, stored)
		case !s.primaryLacks(ctx, stored):
			lackingSince = time.Now()
		case time.Since(lackingSince) >= behindPatience:
			return false, nil
		}
		if !timers.Sleep(ctx, tick(s.settings)) {
			return false, ctx.Err()
		}
	}
}

// primaryLacks reports whether a serving primary has not reached a revision.
func (s *session) primaryLacks(ctx context.Context, stored int64) bool {
	if s.m.Primary() {
		revision, _ := s.data.Position()
		return revision < stored
	}
	peer := s.m.freshReport(ctx, s.job)
	return peer.GetRank() == rankPrimary && peer.GetRevision() < stored
}

// branch begins a new history, unless the fault may be in this node's copy.
func (s *session) branch(ctx context.Context, cause catalog.Cause, end int64) error {
	if err := s.refuseUnfitCopy(); err != nil {
		return err
	}
	origin, err := s.archive.Put(ctx, s.history.Branch(cause, end, time.Now()), "", func(io.Writer) error { return nil })
	if err != nil {
		return err
	}
	s.m.Log.Warn("the live data is not known to continue the backup; beginning a new history",
		"cause", cause, "previous", s.history, "storedRevision", end, "history", origin.History)
	return s.moveTo(ctx, origin.History)
}

// moveTo has the manager replace the job at its next tick, and waits until that ends the session.
func (s *session) moveTo(ctx context.Context, branch catalog.History) error {
	s.m.mu.Lock()
	s.next = branch
	s.m.mu.Unlock()
	<-ctx.Done()
	return ctx.Err()
}

// historyFor returns the last known branch of the data's history. The caller holds mu.
func (m *Manager) historyFor(data Data, destination string, now time.Time) catalog.History {
	h := catalog.HistoryOf(m.Cluster, data.Lineage())
	if j := m.job; j != nil && j.settings.To == destination {
		h = h.LastBranch(j.history, j.next)
	}
	if peer := m.peer.recent(now).GetStatus(); peer.GetDestination() == destination {
		h = h.LastBranch(catalog.History(peer.GetHistory()))
	}
	return h
}
