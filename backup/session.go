package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"kineshim/backup/archive"
	"kineshim/backup/catalog"
	"kineshim/backup/changes"
	"kineshim/internal/timers"
	"kineshim/internal/version"
	"kineshim/kineshim/snapshot"
)

// errDetached is returned for work that needs the cluster's newest data.
var errDetached = errors.New("this node is not in contact with a primary")

// errUnread is wrapped by errors of reading the changes. They usually pass: a standby's PostgreSQL is
// behind, or is reconnecting. So flush retries for flushPatience.
var errUnread = errors.New("read the changes")

const flushPatience = 30 * time.Second

// session uploads a job until something fails or the other node takes over. It begins with a
// listing, so the destination is the only record of what has been stored.
type session struct {
	*job
	m       *Manager
	archive *archive.Archive
	// ctx is done when the session ends.
	ctx context.Context
	// expected is what the other node had shipped before the last listing. It belongs to runSession.
	expected int64
	// shipping is held while changes are uploaded, and while the listing is replaced.
	shipping turn
	// working is held by slow work, which never delays the changes.
	working turn
	// configDigest identifies the session's last config object. The manager's mu guards it.
	configDigest [sha256.Size]byte
}

// turn is a lock that is held during slow calls, so waiting for it can be canceled. Its capacity is 1.
type turn chan struct{}

func (t turn) take(ctx context.Context) error {
	select {
	case t <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (t turn) release() { <-t }

// runSession returns why the session has ended.
func (m *Manager) runSession(ctx context.Context, j *job) error {
	if time.Now().UnixMicro() < snapshot.FirstClockRevision {
		return errors.New("the clock is not set, so backups would have false dates")
	}
	a, err := m.open(ctx, j.settings, j.keyFile, m.DataDir)
	if err != nil {
		return err
	}
	defer a.Store.Close()
	var scheduled sync.WaitGroup
	defer scheduled.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s := &session{job: j, m: m, archive: a, ctx: ctx, shipping: make(turn, 1), working: make(turn, 1)}
	if err := s.resume(ctx); err != nil {
		return err
	}
	if err := s.ship(ctx, 0); err != nil { // they may have waited on the other node already
		return err
	}
	m.setSession(s)
	defer m.setSession(nil)
	scheduled.Go(func() { s.runSchedule(ctx) })
	for err == nil && timers.Sleep(ctx, timers.Align(tick(j.settings))) {
		if s.outdated() {
			err = s.resume(ctx)
		}
		if err == nil {
			err = s.ship(ctx, uploadAfter(j.settings))
		}
	}
	return err
}

// outdated reports whether the other node has uploaded too, as it does while it is unreachable.
func (s *session) outdated() bool {
	_, chain := s.known()
	return s.m.peerFor(s.job).GetShipped() > max(chain.Last().Through, s.expected)
}

// resume lists the destination, and reports it if the backup ends earlier than it did. Shipping
// repairs that.
func (s *session) resume(ctx context.Context) error {
	s.expected = s.m.peerFor(s.job).GetShipped()
	s.m.mu.Lock()
	stored := s.shipped()
	s.m.mu.Unlock()
	listed, err := s.list(ctx)
	if err != nil {
		return err
	}
	if err = s.checkEnd(ctx, listed, stored); errors.Is(err, errBroken) {
		s.reportMissing(err)
		return nil
	}
	return err
}

func (s *session) reportMissing(err error) {
	s.m.Log.Error("backup objects are missing", "error", err)
	s.setDamage(fmt.Sprintf("%v. Check the destination, then run shimctl backup verify", err))
}

func (m *Manager) setSession(s *session) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.session = s
}

// list replaces what is known about the destination, and returns it.
func (s *session) list(ctx context.Context) (catalog.Catalog, error) {
	if err := s.shipping.take(ctx); err != nil {
		return nil, err
	}
	defer s.shipping.release()
	revision, _ := s.data.Position()
	all, err := s.archive.List(ctx)
	if err != nil {
		return nil, err
	}
	all = all.OfCluster(s.m.Cluster)
	if err := s.checkContinuity(ctx, all, revision); err != nil {
		return nil, err
	}
	all = all.WithoutAbandoned(catalog.Origin, catalog.Snapshot, catalog.Changes) // which new origins need
	s.update(func(catalog.Catalog) catalog.Catalog { return all })
	return all, nil
}

func (s *session) update(change func(catalog.Catalog) catalog.Catalog) {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	s.stored, s.listed = change(s.stored), true
	s.chain = s.stored.In(s.history).Chain()
}

// known returns the cluster's objects, and the chain of the newest moment.
func (s *session) known() (stored, chain catalog.Catalog) {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	return s.stored, s.chain
}

// put uploads an object of this history. Its predecessor is the end of the chain.
func (s *session) put(ctx context.Context, e catalog.Entry, write func(io.Writer) error) (catalog.Entry, error) {
	var previous string
	if _, chain := s.known(); len(chain) > 0 {
		previous = chain.Last().Name()
	}
	if e.History = s.history; e.Through == 0 {
		e.Through, _ = s.data.Position() // orders configs and dumps, whatever the clock says
	}
	if err := s.checkRecent(ctx); err != nil {
		return e, fmt.Errorf("%w the %s: %w", archive.ErrUpload, e.Kind, err)
	}
	e, err := s.archive.Put(ctx, e, previous, write)
	switch {
	case err == nil:
		s.add(e)
	case errors.Is(err, archive.ErrUpload) && ctx.Err() == nil:
		s.freeSpace(ctx)
	}
	return e, err
}

// putBytes is put for a small object.
func (s *session) putBytes(ctx context.Context, e catalog.Entry, body []byte) error {
	_, err := s.put(ctx, e, func(w io.Writer) error {
		_, err := w.Write(body)
		return err
	})
	return err
}

// freeSpace deletes what has expired by the last stored verification. A destination that is full
// can't store another one, and not every store reports that it is.
func (s *session) freeSpace(ctx context.Context) {
	s.m.mu.Lock()
	stored, damaged := s.stored, s.m.health.damage != ""
	s.m.mu.Unlock()
	if !damaged && s.m.isCurrent() {
		s.removeIfAllowed(ctx, stored.ExpiredUnverified(s.history, catalog.Policy(s.settings.Keep), time.Now()))
	}
}

func (s *session) add(e catalog.Entry) {
	s.update(func(c catalog.Catalog) catalog.Catalog { return append(slices.Clip(c), e) })
}

// remove deletes objects, in order, and stops at the first error.
func (s *session) remove(ctx context.Context, all catalog.Catalog) error {
	gone := map[catalog.Entry]bool{}
	defer s.update(func(c catalog.Catalog) catalog.Catalog {
		return c.Where(func(e catalog.Entry) bool { return !gone[e] })
	})
	for _, e := range all {
		if err := s.archive.Store.Delete(ctx, e.Name()); err != nil {
			return fmt.Errorf("delete %s: %w", e.Name(), err)
		}
		gone[e] = true
	}
	return nil
}

// ship uploads the journal if its oldest change has waited that long, or for a negative wait, if it
// has any. If the journal doesn't continue the backup, it takes a snapshot instead.
func (s *session) ship(ctx context.Context, wait time.Duration) error {
	if err := s.shipping.take(ctx); err != nil {
		return err
	}
	defer s.shipping.release()
	s.m.mu.Lock()
	end, shipped := s.chain.Last().Through, s.shipped()
	s.m.mu.Unlock()
	s.journal.Trim(shipped)
	connected := s.journal.Connect(s.data, end)
	if connected && wait <= 0 {
		if err := s.fill(ctx, 0); err != nil && wait < 0 {
			return fmt.Errorf("%w: %w", errUnread, err) // otherwise, the manager reports it
		}
	}
	state := s.journal.State(end)
	if state.After < end { // the moments before a snapshot are due too
		state = s.journal.State(max(state.After, shipped))
	}
	due := wait < 0 || state.Full || !state.Oldest.IsZero() && time.Since(state.Oldest) >= wait
	if !connected {
		if end > 0 && !due || wait >= 0 && !s.m.isCurrent() {
			return nil
		}
		e, err := s.snapshot(ctx)
		s.journal.Trim(e.Through)
		return s.succeeded(err)
	}
	// After a restart, the other node can only take over from a later revision.
	if !due && s.m.peerFor(s.job).GetJournalAfter() <= shipped {
		return nil
	}
	return s.uploadChanges(ctx, end)
}

func (s *session) uploadChanges(ctx context.Context, end int64) error {
	b, ok := s.journal.Batch()
	if !ok || b.After > end {
		return nil
	}
	var leases []byte
	for _, l := range s.m.lookUpLeases(ctx, b.Leases, tick(s.settings)) {
		leases = changes.Record{Kind: changes.Lease, Lease: l}.Append(leases)
	}
	e := catalog.Entry{Kind: catalog.Changes, Time: b.Time, After: b.After, Through: b.Through}
	_, err := s.put(ctx, e, func(w io.Writer) error {
		for _, data := range append([][]byte{leases}, b.Data...) {
			if _, err := w.Write(data); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		s.journal.Trim(b.Through)
	}
	return s.succeeded(err)
}

// succeeded ends an outage if err, the result of an upload, is nil. It returns err.
func (s *session) succeeded(err error) error {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	if f := &s.m.health.upload; err == nil && f.err != nil {
		s.m.Log.Info("backups work again", "after", time.Since(f.since).Round(time.Second))
		*f, s.m.health.alone = failure{}, failure{}
	}
	return err
}

// flush returns when a revision is stored.
func (s *session) flush(ctx context.Context, revision int64) error {
	stored := func() bool {
		_, chain := s.known()
		return chain.Last().Through >= revision
	}
	var failed failure
	for !stored() {
		err := s.ship(ctx, -1)
		failed.set(err, time.Now())
		if err != nil && !errors.Is(err, errUnread) || failed.lasts(flushPatience, time.Now()) {
			return err
		}
		if !stored() && !timers.Sleep(ctx, timers.Every) {
			return ctx.Err()
		}
	}
	return nil
}

// snapshot uploads all keys, after what a recovery needs with them. After an error, the entry is zero.
func (s *session) snapshot(ctx context.Context) (catalog.Entry, error) {
	if err := s.refuseUnfitCopy(); err != nil {
		return catalog.Entry{}, err
	}
	if err := s.storeConfig(ctx, true); errors.Is(err, archive.ErrUpload) {
		return catalog.Entry{}, err
	} // the schedule reports other errors, and the keys are worth having anyway
	began := time.Now()
	content, release, err := s.data.Snapshot()
	if err != nil {
		return catalog.Entry{}, err
	}
	release = sync.OnceFunc(release)
	defer release()
	if content.Leases, err = s.m.allLeases(ctx); err != nil {
		return catalog.Entry{}, err
	}
	if err := s.storeOrigins(ctx, content); err != nil {
		return catalog.Entry{}, err
	}
	h := &content.Header
	h.ClusterID, h.Software, h.Leases = s.m.Cluster, "kineshim "+version.Version, int64(len(content.Leases))
	e, err := s.put(ctx, catalog.Entry{Kind: catalog.Snapshot, Time: h.Taken, Through: h.Revision},
		func(w io.Writer) error {
			defer release() // compaction doesn't wait for the destination
			if err := content.Write(ctx, w); err != nil {
				return err
			}
			return s.m.refuseDamagedKeys() // which may have been found meanwhile
		})
	if err != nil {
		return catalog.Entry{}, err
	}
	s.m.Log.Info("backed up a snapshot", "revision", h.Revision, "keys", h.Keys, "bytes", e.Size,
		"took", time.Since(began).Round(time.Millisecond))
	return e, nil
}

// storeOrigins records which histories a new one follows. That comes before its first snapshot, so
// that no reader has to judge it by its dates.
func (s *session) storeOrigins(ctx context.Context, content *snapshot.Content) error {
	var errs []error
	stored, _ := s.known()
	for _, e := range stored.MissingOrigins(s.history, s.m.LastForced(), func(limit int64) (fork int64) {
		errs = append(errs, content.Rows(ctx, func(r snapshot.Row) error {
			if r.Mod <= limit {
				fork = max(fork, r.Mod)
			}
			return nil
		}))
		return fork
	}) {
		if errors.Join(errs...) == nil {
			errs = append(errs, s.putBytes(ctx, e, nil))
		}
	}
	return errors.Join(errs...)
}
