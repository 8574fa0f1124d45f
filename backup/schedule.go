package backup

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"kineshim/backup/archive"
	"kineshim/backup/catalog"
	"kineshim/internal/timers"
)

const (
	// scheduleEvery is how often slow work is looked for, unless the interval is shorter.
	scheduleEvery = 10 * time.Second
	// retryAfter is the pause after slow work has failed, and reverifyAfter that after a verification
	// has found damage.
	retryAfter, reverifyAfter = 10 * time.Minute, time.Hour
	// minReplayBytes of changes may follow a snapshot, or its own size if that is larger. That limits
	// the work of a restore, and snapshots never take more traffic than the changes do.
	minReplayBytes = 32 << 20
	// mergeCount objects in a row that are smaller than smallBytes are replaced with one.
	mergeCount, smallBytes = 32, 256 << 10
)

// runSchedule does the slow work, until ctx is done.
func (s *session) runSchedule(ctx context.Context) {
	for ; ctx.Err() == nil; timers.Sleep(ctx, timers.Align(min(scheduleEvery, s.settings.Interval))) {
		if _, chain := s.known(); len(chain) == 0 || !s.m.isCurrent() || s.working.take(ctx) != nil {
			continue
		}
		s.attempt(ctx, &s.m.health.config, retryAfter, func(ctx context.Context) error { return s.storeConfig(ctx, false) })
		s.attempt(ctx, &s.m.health.dump, retryAfter, s.dumpOnSchedule)
		s.attempt(ctx, &s.m.health.verify, retryAfter, s.verifyIfDue)
		s.attempt(ctx, &s.m.health.load, retryAfter, s.loadDumpsIfDue)
		s.attempt(ctx, &s.m.health.maintain, retryAfter, s.maintain)
		s.working.release()
	}
}

// attempt does some work unless that has failed recently, and records the outcome. The pause after
// a failure grows with the outage, up to maxPause.
func (s *session) attempt(ctx context.Context, f *failure, maxPause time.Duration, work func(context.Context) error) {
	s.m.mu.Lock()
	before := *f
	s.m.mu.Unlock()
	if ctx.Err() != nil || before.err != nil && time.Since(before.last) < min(before.last.Sub(before.since), maxPause) {
		return
	}
	err := work(ctx)
	if ctx.Err() != nil {
		return
	}
	if err != nil && before.err == nil {
		s.m.Log.Warn("backup task failed; retrying", "error", err)
	}
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	f.set(err, time.Now())
}

// storeConfig uploads the configuration at the start of a session, when it has changed, or always.
func (s *session) storeConfig(ctx context.Context, always bool) error {
	c, problem, err := s.m.Describe(ctx)
	if err == nil {
		c.Access, err = s.data.Access()
	}
	if err != nil {
		return fmt.Errorf("read the configuration: %w", err)
	}
	s.m.mu.Lock()
	s.m.health.incomplete = problem
	last := s.configDigest
	s.m.mu.Unlock()
	body, err := json.Marshal(c)
	if err != nil || sha256.Sum256(body) == last && !always {
		return err
	}
	if err := s.putBytes(ctx, catalog.Entry{Kind: catalog.Config, Time: time.Now()}, body); err != nil {
		return err
	}
	s.m.mu.Lock()
	s.configDigest = sha256.Sum256(body)
	s.m.mu.Unlock()
	if always { // the snapshot that follows may not fit
		return nil
	}
	return s.succeeded(nil)
}

func (s *session) verifyIfDue(ctx context.Context) error {
	now := time.Now()
	stored, _ := s.known()
	s.m.mu.Lock()
	damaged, found := s.m.health.damage != "", s.m.health.damageFound
	s.m.mu.Unlock()
	last := stored.In(s.history).Of(catalog.Verified).Until(now).Newest().Time
	if damaged && now.Sub(found) < reverifyAfter || !damaged && !last.Before(s.settings.LastNight(now)) {
		return nil
	}
	if err := s.verify(ctx, quiet{}); !errors.Is(err, errBroken) { // that is a problem, and no reason to retry
		return err
	}
	return nil
}

// maintain takes a snapshot or merges objects, if that is due.
func (s *session) maintain(ctx context.Context) error {
	_, chain := s.known()
	if len(chain) == 0 {
		return nil
	}
	base, later := chain[0], chain[1:]
	now := time.Now()
	misdated := base.Time.Sub(now) > time.Hour // it would prevent snapshots until its date
	nightly := len(later) > 0 && (misdated || base.Time.Before(s.settings.LastNight(now)))
	if nightly || later.Size() > max(base.Size, minReplayBytes) {
		_, err := s.snapshot(ctx)
		return err
	}
	first := len(later)
	for first > 0 && later[first-1].Size < smallBytes {
		first--
	}
	if len(later)-first < mergeCount {
		return nil
	}
	return s.merge(ctx, chain[first], later[first:])
}

// merge replaces consecutive objects with one, once that has been read back.
func (s *session) merge(ctx context.Context, previous catalog.Entry, parts catalog.Catalog) error {
	whole := parts.Last()
	whole.After = parts[0].After
	whole, err := s.archive.Put(ctx, whole, previous.Name(), func(w io.Writer) error {
		for _, e := range parts {
			if err := s.archive.Copy(ctx, w, e); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		err = s.archive.Copy(ctx, io.Discard, whole)
	}
	if archive.IsUnreadable(err) { // the other node has merged them, or else a verification repairs the chain
		return s.verify(ctx, quiet{})
	} else if err != nil {
		return fmt.Errorf("merge small objects: %w", err)
	}
	s.add(whole)
	s.removeIfAllowed(ctx, parts)
	return nil
}

// removeIfAllowed is remove for a destination that may be append-only.
func (s *session) removeIfAllowed(ctx context.Context, all catalog.Catalog) {
	if err := s.remove(ctx, all); err != nil && ctx.Err() == nil {
		s.m.Log.Warn("can't delete old backup objects", "error", err)
	}
}
