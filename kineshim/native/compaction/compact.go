// Package compaction compacts and defragments the table in the background.
package compaction

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/internal/process/loglimit"
	"kineshim/internal/timers"
	"kineshim/internal/walpace"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/mvcc"
	"kineshim/kineshim/native/diskspace"
	"kineshim/kineshim/native/failure"
	"kineshim/kineshim/native/keyspace"
	"kineshim/kineshim/native/sequencer"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// Config holds the dependencies of a Compactor.
type Config struct {
	Keys    *keyspace.Keyspace
	Store   *kinetable.Store
	Seq     *sequencer.Sequencer
	Space   *diskspace.Monitor
	Failure *failure.Latch
	Log     *slog.Logger
	// Backlog and Retention are those of native.Config.
	Backlog   walpace.Backlog
	Retention time.Duration
	// Batch is native.Config.CompactionBatch. From MaxOldRows on, the index's history takes too much
	// memory to wait for a batch.
	Batch, MaxOldRows int
	// MemoryTight reports whether the keys are near their memory limit.
	MemoryTight func() bool
	// Defragmented is called after each defragmentation, successful or not.
	Defragmented func()
}

// Compactor deletes rows that no read needs anymore, and returns their space to the file system.
// The caller runs Run, RunRetention and RunTidy, each in its own goroutine.
type Compactor struct {
	Config
	logLimit *loglimit.Limiter
	// table is held while rows are deleted, updated or moved, and while a restore replaces them
	// all. Otherwise restored rows could be mistaken for compacted ones, and moved ones be missed.
	table slot
	// vacuum is held by the running defragmentation, index rebuild or restore.
	vacuum slot
	// interrupt cancels the last defragmentation; nil if there was none.
	interrupt atomic.Pointer[context.CancelFunc]
	// reclaim has an element when the space of deleted rows should be freed; see RunTidy.
	reclaim chan struct{}
	// pressed has an element when the pressure has risen.
	pressed chan struct{}
	// compactions counts the successful calls of Compact, and waiters the running calls of Wait.
	compactions, waiters atomic.Int64
	// standbyAbsent is when background work began to wait for the standby; see awaitStandby.
	standbyAbsent atomic.Pointer[time.Time]
	// garbageTouched is true once vacuumLeftovers has updated the rows. Only Run's goroutine uses it.
	garbageTouched bool

	mu      sync.Mutex // guards the fields below
	done    int64      // deletions are complete up to this revision
	changed chan struct{}
}

// New returns a compactor. It starts no goroutines.
func New(c Config) *Compactor {
	return &Compactor{
		Config: c, logLimit: loglimit.New(loglimit.EveryMinute),
		reclaim: make(chan struct{}, 1), pressed: make(chan struct{}, 1),
	}
}

// Compact makes everything below the revision unreadable immediately. Rows that no read needs
// anymore are deleted later; see backlog. A physical compaction deletes them now, and waits for that.
func (c *Compactor) Compact(
	ctx context.Context, call *engine.Call, r *pb.CompactionRequest,
) (*pb.CompactionResponse, error) {
	err := c.Seq.Submit(ctx, call, func(t *sequencer.WriteTxn) error {
		switch {
		case r.Revision <= t.Compacted():
			return rpctypes.ErrGRPCCompacted
		case r.Revision > t.Revision():
			return rpctypes.ErrGRPCFutureRev
		}
		t.Compact(r.Revision)
		return nil
	})
	if err != nil {
		return nil, err
	}
	c.compactions.Add(1)
	notify(c.pressed)
	if r.Physical {
		if err := c.Wait(ctx, r.Revision); err != nil {
			return nil, err
		}
	}
	return &pb.CompactionResponse{Header: c.Keys.Header()}, nil
}

// CompactedRevision returns the revision of the newest durable compaction.
func (c *Compactor) CompactedRevision() int64 { return c.Keys.Compacted() }

const (
	// deleteAtOnce limits the rows of one deletion, and so its locks and its burst of WAL.
	deleteAtOnce = 1000
	// sweepAtOnce limits the rows that are sorted for deletion at a time. They take 20 MB, or 40 MB
	// while they are being selected. Each round scans the index again.
	sweepAtOnce = 250_000
	// A deletion is worth a VACUUM if it has vacuumRows, or follows vacuumBytes of writes.
	vacuumRows, vacuumBytes = 1000, 64 << 20
	// deletePause lets other writes use the disk between two deletions.
	deletePause = 5 * time.Millisecond
	// readersWarn is how long a compaction waits for reads before it logs a warning, and the
	// interval between warnings. No normal read takes that long.
	readersWarn = time.Minute
	// compactRetryDelay is the pause after a failed deletion.
	compactRetryDelay = 5 * time.Second
)

func (c *Compactor) finished(revision int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.done = revision
	if c.changed != nil {
		close(c.changed)
		c.changed = nil
	}
}

// Wait ends the delay of a compaction, and returns when every row that it made unreadable is deleted.
func (c *Compactor) Wait(ctx context.Context, revision int64) error {
	c.waiters.Add(1)
	defer c.waiters.Add(-1)
	notify(c.pressed)
	for {
		c.mu.Lock()
		done := c.done
		if c.changed == nil {
			c.changed = make(chan struct{})
		}
		changed := c.changed
		c.mu.Unlock()
		if done >= revision {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		case <-c.Failure.Failed():
			return engine.InDoubt(c.Failure.Reason())
		}
	}
}

// Run runs the compactor until the engine stops. It also finishes the work of earlier engines.
func (c *Compactor) Run(ctx context.Context) {
	c.Keys.Forget(ctx)
	b := backlog{batch: c.Batch, maxRows: c.MaxOldRows}
	b.inherit(c.Keys.Compacted(), time.Now())
	if err := c.expediteLeftovers(ctx, &b); err != nil && ctx.Err() == nil {
		c.Log.Warn("checking for leftover rows failed; the next compaction deletes any", "error", err)
	}

	pause := time.NewTimer(0)
	defer pause.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.Seq.CompactionCommitted:
		case <-c.pressed:
		case <-pause.C:
		}
		err := c.work(ctx, &b)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			c.Log.Warn("compaction failed and will be retried", "error", err, "after", compactRetryDelay)
			pause.Reset(compactRetryDelay)
		case b.waiting():
			pause.Reset(timers.Align(backlogPoll))
		}
	}
}

// work deletes the rows of the backlog if that is due.
func (c *Compactor) work(ctx context.Context, b *backlog) error {
	p := c.pressure()
	b.observe(c.Keys.Compacted(), time.Now()) // second, so that it includes all compactions in p
	due := b.due(p, time.Now())
	if due || !c.Keys.MissingVersions.Began {
		if err := c.storeVersions(ctx, &c.Keys.MissingVersions, b.revision); err != nil {
			return fmt.Errorf("store the versions of kine's rows: %w", err)
		}
	}
	if !due {
		return nil
	}
	rows, err := c.sweep(ctx, b.revision)
	if kinetable.IsValueDeleted(err) {
		if err := c.vacuumLeftovers(ctx, b.revision); err != nil {
			return fmt.Errorf("vacuum the values of leftover rows: %w", err)
		}
		rows, err = c.sweep(ctx, b.revision)
	}
	if err != nil {
		return err
	}

	worthVacuum := rows >= vacuumRows || p.bytes-b.cleared.bytes >= vacuumBytes
	b.clear(p)
	c.finished(b.revision)
	c.Keys.SweptRev.Store(b.revision)
	c.Keys.Hub.Poke()

	full := c.Space.DiskFull()
	if (full && b.advanced()) || (!full && worthVacuum) {
		notify(c.reclaim)
	}
	return nil
}

func (c *Compactor) pressure() pressure {
	return pressure{
		urgent:      c.waiters.Load() > 0 || c.Space.Tight() || c.Space.NoSpace() || c.MemoryTight(),
		oldRows:     c.Keys.Index.Revisions() - c.Keys.Index.Keys(),
		compactions: c.compactions.Load(),
		bytes:       c.Seq.CommittedBytes.Load(),
	}
}

// notify puts an element into a channel with a capacity of one, unless it has one.
func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// sweep deletes the rows that no read at the revision or later needs, once the reads that still
// need them have finished.
//
// Rows are deleted in the order in which they became garbage. So a key's row is never missing while
// an older one of that key exists, and plain kine can continue wherever this stops: the revision
// that kine sees as compacted moves with each deletion. The index drops the rows after the table.
func (c *Compactor) sweep(ctx context.Context, revision int64) (rows int, err error) {
	if err := c.awaitReaders(ctx); err != nil {
		return 0, err
	}
	began := time.Now()
	for more := true; more; {
		var dead []mvcc.Outdated
		if dead, more, err = firstOutdated(ctx, c.Keys.Index, revision, sweepAtOnce); err != nil {
			return 0, err
		}
		if err := c.deleteInOrder(ctx, dead, more, revision); err != nil {
			return 0, err
		}
		rows += len(dead)
	}
	c.Keys.Index.Compacted(revision)
	if rows > 0 {
		c.Log.Info("compacted", "revision", revision, "rows", rows, "took", time.Since(began).Round(time.Millisecond))
	}
	return rows, nil
}

// firstOutdated returns the oldest garbage at the revision, in the order in which it became
// garbage. It returns about atOnce rows, since rows that became garbage with the same row stay
// together. more reports whether there are others.
func firstOutdated(
	ctx context.Context, index *mvcc.Index, revision int64, atOnce int,
) (first []mvcc.Outdated, more bool, err error) {
	left := int64(math.MaxInt64) // rows that are garbage since this row or a later one are left for next time
	keep := func() {
		slices.SortFunc(first, func(a, b mvcc.Outdated) int {
			return cmp.Or(cmp.Compare(a.SinceID, b.SinceID), cmp.Compare(a.ID, b.ID))
		})
		now, rest := nextDeletion(first, atOnce)
		if len(rest) > 0 {
			first, left, more = now, rest[0].SinceID, true
		}
	}
	for some := range index.Garbage(revision) {
		if err := ctx.Err(); err != nil {
			return nil, false, err
		}
		for _, o := range some {
			if o.SinceID < left {
				first = append(first, o)
			} else {
				more = true
			}
		}
		if len(first) >= 2*atOnce {
			keep()
		}
	}
	keep()
	return first, more, nil
}

// deleteInOrder deletes what firstOutdated has returned for the revision.
func (c *Compactor) deleteInOrder(ctx context.Context, dead []mvcc.Outdated, more bool, revision int64) error {
	for rest := dead; ; {
		if len(rest) > 0 {
			c.awaitStandby(ctx)
		}
		atOnce, err := c.deletionSize(ctx, rest)
		if err != nil {
			return err
		}
		var now []mvcc.Outdated
		now, rest = nextDeletion(rest, atOnce)
		upto, at := c.Keys.CompactedRow(revision), revision
		last := len(rest) == 0
		if !last || more {
			newest := now[len(now)-1]
			upto, at = min(newest.SinceID, upto), newest.SinceRevision
		}
		began := time.Now()
		if err := c.deleteRows(ctx, now, upto, at); err != nil {
			return err
		}
		if last {
			return nil
		}
		if !timers.Sleep(ctx, c.pauseAfter(time.Since(began))) {
			return ctx.Err()
		}
	}
}

// changeRows runs a transaction that changes existing rows.
func (c *Compactor) changeRows(ctx context.Context, transaction func() error) error {
	if err := c.table.take(ctx, ctx); err != nil {
		return err
	}
	defer c.table.leave()
	return transaction()
}

// LockTable blocks changes to existing rows until unlock is called.
func (c *Compactor) LockTable(ctx context.Context) (unlock func(), err error) {
	if err := c.table.take(ctx, c.Failure.Context()); err != nil {
		return nil, err
	}
	return c.table.leave, nil
}

// awaitReaders waits for the reads that began before the compacted revision moved.
func (c *Compactor) awaitReaders(ctx context.Context) error {
	ended := c.Keys.ReadersDone()
	began := time.Now()
	warn := time.NewTicker(readersWarn)
	defer warn.Stop()
	for {
		select {
		case <-ended:
			return nil
		case <-warn.C:
			c.Log.Warn("compaction is waiting for a long-running read", "for", time.Since(began).Round(time.Second))
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// storeVersions stores those versions of plain kine's rows that can't be recomputed after a
// compaction: for each key, that of the row that remains. On its first run it also stores those of
// all current keys, so that a kine that takes over the table can compact without any version
// decreasing. The others can be recomputed; storing them too would rewrite a large table.
func (c *Compactor) storeVersions(ctx context.Context, d *keyspace.MissingVersions, revision int64) error {
	if len(d.Rows) == 0 {
		return nil
	}
	var fixes []kinetable.VersionFix
	owed := func(i mvcc.Item) bool {
		if _, found := slices.BinarySearch(d.Rows, i.ID); found {
			fixes = append(fixes, kinetable.VersionFix{ID: i.ID, Version: i.Version})
		}
		return true
	}
	if !d.Began {
		c.Keys.Index.Ascend(mvcc.Span{Open: true}, c.Keys.Committed(), owed)
	}
	if revision > 0 {
		c.Keys.Index.Ascend(mvcc.Span{Open: true}, revision, owed)
	}
	slices.SortFunc(fixes, func(a, b kinetable.VersionFix) int { return cmp.Compare(a.ID, b.ID) })
	if err := c.changeRows(ctx, func() error { return c.Store.Adopt(ctx, slices.Compact(fixes), nil) }); err != nil {
		return err
	}
	d.Began = true
	if revision > 0 {
		first, _ := slices.BinarySearch(d.Rows, c.Keys.Index.LastID(revision)+1)
		d.Rows = slices.Clone(d.Rows[first:])
	}
	return nil
}

// nextDeletion splits off the first rows, about atOnce. Rows that became garbage with the same row
// stay together.
func nextDeletion(dead []mvcc.Outdated, atOnce int) (now, rest []mvcc.Outdated) {
	n := min(atOnce, len(dead))
	for n > 0 && n < len(dead) && dead[n].SinceID == dead[n-1].SinceID {
		n++
	}
	return dead[:n], dead[n:]
}

// deleteRows deletes rows. Afterwards no row is left that was garbage at row upto, which belongs to
// the revision.
func (c *Compactor) deleteRows(ctx context.Context, outdated []mvcc.Outdated, upto, revision int64) error {
	dead := make([]mvcc.Dead, len(outdated))
	for n, o := range outdated {
		dead[n] = o.Dead
	}
	return c.changeRows(ctx, func() error {
		if err := c.Store.Sweep(ctx, rowIDs(outdated), upto, revision); err != nil {
			return err
		}
		c.Keys.Prune(dead)
		return nil
	})
}

func rowIDs(outdated []mvcc.Outdated) []int64 {
	ids := make([]int64, len(outdated))
	for n, o := range outdated {
		ids[n] = o.ID
	}
	return ids
}
