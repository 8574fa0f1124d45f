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

// session uploads a job until something fails or the other node takes over. It begins with a
// listing, so the destination is the only record of what has been stored.
type session struct {
	*job
	m       *Manager
	archive *archive.Archive
	// ctx is done when the session ends.
	ctx context.Context
	// shipping is held while changes are uploaded, and while the listing is replaced.
	shipping sync.Mutex
	// working is held by slow work, which never delays the changes. It guards configDigest, which
	// identifies the session's last config object.
	working      sync.Mutex
	configDigest [sha256.Size]byte
}

// runSession returns why the session has ended.
func (m *Manager) runSession(ctx context.Context, j *job) error {
	if time.Now().UnixMicro() < snapshot.FirstClockRevision {
		return errors.New("the clock is not set, so backups would have false dates")
	}
	a, err := archive.FromConfig(ctx, j.settings, j.keyFile, m.DataDir)
	if err != nil {
		return err
	}
	defer a.Store.Close()
	var scheduled sync.WaitGroup
	defer scheduled.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s := &session{job: j, m: m, archive: a, ctx: ctx}
	if err := s.list(ctx); err != nil {
		return err
	}
	if err := s.ship(ctx, 0); err != nil { // they may have waited on the other node already
		return err
	}
	m.setSession(s)
	defer m.setSession(nil)
	scheduled.Go(func() { s.runSchedule(ctx) })
	for err == nil && timers.Sleep(ctx, timers.Align(tick(j.settings))) {
		err = s.ship(ctx, uploadAfter(j.settings))
	}
	return err
}

func (m *Manager) setSession(s *session) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.session = s
}

// list replaces what is known about the destination.
func (s *session) list(ctx context.Context) error {
	s.shipping.Lock()
	defer s.shipping.Unlock()
	all, err := s.archive.List(ctx)
	if err == nil {
		s.update(func(catalog.Catalog) catalog.Catalog { return all.OfCluster(s.m.Cluster) })
	}
	return err
}

func (s *session) update(change func(catalog.Catalog) catalog.Catalog) {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	s.stored = change(s.stored)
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
	e.History = s.history
	e, err := s.archive.Put(ctx, e, previous, write)
	if err == nil {
		s.add(e)
	}
	return e, err
}

func (s *session) add(e catalog.Entry) {
	s.update(func(c catalog.Catalog) catalog.Catalog { return append(slices.Clip(c), e) })
}

// remove deletes objects, in order, and stops at the first error.
func (s *session) remove(ctx context.Context, all catalog.Catalog) error {
	for _, e := range all {
		if err := s.archive.Store.Delete(ctx, e.Name()); err != nil {
			return fmt.Errorf("delete %s: %w", e.Name(), err)
		}
		s.update(func(c catalog.Catalog) catalog.Catalog {
			return c.Where(func(other catalog.Entry) bool { return other != e })
		})
	}
	return nil
}

// ship uploads the journal if its oldest change has waited that long, or for a negative wait, if it
// has any. If the journal doesn't continue the backup, it takes a snapshot instead.
func (s *session) ship(ctx context.Context, wait time.Duration) error {
	s.shipping.Lock()
	defer s.shipping.Unlock()
	s.m.mu.Lock()
	end, shipped := s.chain.Last().Through, s.shipped()
	s.m.mu.Unlock()
	s.journal.Trim(shipped)
	connected := s.journal.Connect(s.data, end)
	if connected && wait <= 0 {
		s.journal.Mark(s.data, time.Now)
		if err := s.journal.Read(ctx, s.data, time.Now()); err != nil && wait < 0 {
			return fmt.Errorf("read the changes: %w", err) // otherwise, the manager reports it
		}
	}
	state := s.journal.State(end)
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
	if !due && s.m.peerFor(s.job).GetJournalAfter() <= end {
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
		f.set(nil, time.Now())
	}
	return err
}

// flush returns when a revision is stored.
func (s *session) flush(ctx context.Context, revision int64) error {
	for {
		if _, chain := s.known(); chain.Last().Through >= revision {
			return nil
		}
		if err := s.ship(ctx, -1); err != nil {
			return err
		}
		if own, _ := s.data.Position(); ctx.Err() != nil || own < revision && !timers.Sleep(ctx, timers.Every) {
			return ctx.Err()
		}
	}
}

// snapshot uploads all keys. After an error, the entry is zero.
func (s *session) snapshot(ctx context.Context) (catalog.Entry, error) {
	// Right after setup, a standby has yet to hear from the primary.
	for end := time.Now().Add(2*maxPoll + peerTimeout); !s.m.isCurrent(); {
		if time.Now().After(end) || !timers.Sleep(ctx, timers.Every) {
			return catalog.Entry{}, errDetached
		}
	}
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
	h := &content.Header
	h.ClusterID, h.Software, h.Leases = s.m.Cluster, "kineshim "+version.Version, int64(len(content.Leases))
	e, err := s.put(ctx, catalog.Entry{Kind: catalog.Snapshot, Time: h.Taken, Through: h.Revision},
		func(w io.Writer) error {
			defer release() // compaction doesn't wait for the destination
			return content.Write(ctx, w)
		})
	if err != nil {
		return catalog.Entry{}, err
	}
	s.m.Log.Info("backed up a snapshot", "revision", h.Revision, "keys", h.Keys, "bytes", e.Size,
		"took", time.Since(began).Round(time.Millisecond))
	return e, nil
}
