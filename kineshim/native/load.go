package native

import (
	"context"
	"errors"
	"fmt"

	"kineshim/internal/damage"
	"kineshim/kineshim/auth"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/lease"
	"kineshim/kineshim/native/keyspace"
)

// load fills the keyspace from the whole table. If the promotion may have lost writes, clients and the
// other node's replica may have seen changes that this table never had, at revisions that it would use
// again.
func (e *Engine) load(ctx context.Context, forced bool, reached int64) error {
	l, meta, err := e.Keys.Load(ctx, e.store.Load) // before any write, which would void the digests
	if err != nil {
		return err
	}
	if meta.LastID < reached {
		return damage.Short("the table ends at row %d, but had reached row %d", meta.LastID, reached)
	}
	if forced {
		if meta, err = e.fork(ctx, meta); err != nil {
			return err
		}
	}
	e.Keys.Begin(meta)
	if e.store.Lineage() == 0 {
		if err := e.store.SetLineage(ctx, newLineage()); err != nil {
			return err
		}
	}
	e.Keys.Lineage.Store(e.store.Lineage())
	if err := e.resume(meta); err != nil {
		return err
	}
	adopted, err := e.adopt(ctx, l, meta)
	if err != nil {
		return err
	}
	e.Keys.Leases.Restore(adopted)
	return nil
}

// resume continues the lease clock and access control from where the last engine left them.
func (e *Engine) resume(meta kinetable.Meta) error {
	if meta.Access != nil {
		var err error
		if e.loaded, err = auth.Unmarshal(meta.Access); err != nil {
			return err
		}
	}
	e.clock = lease.NewClock(meta.LeaseClock, e.cfg.bootTime)
	leases := make([]lease.Lease, 0, len(meta.Leases))
	for _, r := range meta.Leases {
		leases = append(leases, lease.Lease(r))
	}
	e.Keys.Leases.Restart(e.clock.Now, leases)
	return nil
}

const (
	// maxMissed and maxMissedBytes bound the rows that catchUp reads, since they are all in memory
	// briefly with their values. If there are more, the whole table is loaded, without values.
	maxMissed      = 100_000
	maxMissedBytes = 256 << 20
)

// missed holds the changes that a keyspace lacks.
type missed struct {
	changes []keyspace.Change
	bytes   int // of their values
}

// add adds the next row, or returns ErrForeign if there are too many.
func (m *missed) add(r kinetable.HistoryRow) error {
	m.bytes += len(r.Value)
	if len(m.changes) == maxMissed || m.bytes > maxMissedBytes {
		return fmt.Errorf("%w: it lacks more than %d rows or %d MiB", ErrForeign, maxMissed, maxMissedBytes>>20)
	}
	m.changes = append(m.changes, keyspace.ChangeOf(r))
	return nil
}

// ErrForeign is returned for a keyspace that isn't part of the table's history or is too far
// behind.
var ErrForeign = errors.New("the replica can't catch up from the table")

// catchUp reads the rows that the keyspace lacks. It exposes none of them before they are durable:
// an earlier engine may have left rows that are visible here and not yet on the standby. After an
// error, the keyspace is unchanged.
func (e *Engine) catchUp(ctx context.Context) error {
	k := e.Keys
	if k.Lineage.Load() != e.store.Lineage() {
		return fmt.Errorf("%w: the table has a different history", ErrForeign)
	}
	var fresh missed
	at := kinetable.Position{ID: k.CommittedID(), Revision: k.Committed()}
	meta, err := e.store.LoadAfter(ctx, at, fresh.add)
	switch {
	case errors.Is(err, kinetable.ErrForeign):
		return fmt.Errorf("%w: %w", ErrForeign, err)
	case err != nil:
		return err
	}
	if err := e.resume(meta); err != nil {
		return err
	}
	x := k.NewApplier(0)
	for _, c := range fresh.changes {
		if err := x.Add(c); err != nil {
			x.Undo()
			return fmt.Errorf("%w: %w", ErrForeign, err)
		}
	}
	if meta.LastID < k.Index.HeadID() || meta.Revision < k.Index.HeadRevision() {
		x.Undo()
		return fmt.Errorf("%w: the table ends at row %d, revision %d", ErrForeign, meta.LastID, meta.Revision)
	}
	if err = k.Verify(meta.Digest); err == nil {
		err = e.makeDurable(ctx, meta, nil)
	}
	if err != nil {
		x.Undo()
		return err
	}
	k.Index.Advance(meta.LastID, meta.Revision)
	x.CommitAt(meta.LastID, meta.Revision)
	k.SetCompacted(meta)
	return nil
}

// noLease is an ID that no lease has.
const noLease = 0

// adopt creates a lease for each key that plain kine left with a TTL. The TTL starts now, as it
// would in kine, and from then on survives restarts. It always commits something: an earlier engine
// may have left rows that are visible here and not yet on the standby.
func (e *Engine) adopt(ctx context.Context, l *keyspace.Loader, meta kinetable.Meta) ([]lease.Lease, error) {
	leases, fixes := l.AdoptedLeases(e.clock.Now())
	var rows []kinetable.LeaseRow
	for _, granted := range leases {
		rows = append(rows, kinetable.LeaseRow(granted))
	}
	// The leases first: a row with a missing lease would never expire.
	if err := e.makeDurable(ctx, meta, rows); err != nil {
		return nil, err
	}
	if len(fixes) > 0 {
		if err := e.store.Adopt(ctx, nil, fixes); err != nil {
			return nil, fmt.Errorf("make the loaded rows durable: %w", err)
		}
	}
	return leases, nil
}

// makeDurable commits the engine's first batch, and with it everything that was visible before: WAL is
// sequential. From then on the table has digests.
func (e *Engine) makeDurable(ctx context.Context, meta kinetable.Meta, leases []kinetable.LeaseRow) error {
	e.store.KeepDigests(meta)
	b := kinetable.Batch{
		Leases: leases, Revoked: []int64{noLease}, LeaseClock: e.clock.Now(), Digest: e.Keys.Index.Digest(),
	}
	if err := commit(ctx, e.store, b); err != nil {
		return fmt.Errorf("make the loaded rows durable: %w", err)
	}
	return nil
}

// commit writes a batch and waits for it. If ctx is done first, the store must be closed: nothing
// else interrupts the wait for PostgreSQL, which may wait for a standby.
func commit(ctx context.Context, store *kinetable.Store, b kinetable.Batch) error {
	if err := store.Write(b); err != nil {
		return err
	}
	done := make(chan error, 1)
	go func() { done <- store.Done() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
