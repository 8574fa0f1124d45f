package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"kineshim/internal/damage"
	"kineshim/internal/timers"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/mvcc"
	"kineshim/kineshim/native"
	"kineshim/kineshim/native/keyspace"
	"kineshim/kineshim/watch"
)

const (
	// scrubRows limits a statement of the scrub that reads values, and listRows one that doesn't.
	scrubRows, listRows = 250, 2000
	// scrubPatience is how long a part of the scrub is repeated while the standby's table is behind, or
	// compactions overtake it.
	scrubPatience = 30 * time.Second
	// loadPatience is how long a scrub waits for the replica, which a standby gets a moment after it
	// starts streaming.
	loadPatience = 5 * time.Second
	// scrubAttempts limits how often a scrub starts, if the keyspace is replaced while it runs.
	scrubAttempts = 3
)

// Scrub compares this node's table with the keyspace in memory, in either role. It reads every key
// and value that clients can ask for, a part at a time. verifiable: the table has digests. The error
// is a damage.Finding, or leaves the question open. After a restore or a reload, it starts again.
func (r *Replica) Scrub(ctx context.Context, pace damage.Pace, progress damage.Progress) (verifiable bool, err error) {
	for range scrubAttempts {
		k := r.awaitKeyspace(ctx)
		if k == nil {
			return false, cmp.Or(ctx.Err(), keyspace.ErrDropped)
		}
		s := &scrub{Replica: r, k: k, engine: r.serving.Load(), pace: pace, progress: progress}
		s.life, _ = r.cfg.StandbyLife()
		if verifiable, err = s.run(ctx); !errors.Is(err, keyspace.ErrDropped) {
			break
		}
	}
	return verifiable, err
}

// awaitKeyspace returns the keyspace, or nil if none is loaded in time.
func (r *Replica) awaitKeyspace(ctx context.Context) *keyspace.Keyspace {
	for began := time.Now(); !r.Loaded() && time.Since(began) < loadPatience; {
		if !timers.Sleep(ctx, replayPoll) {
			return nil
		}
	}
	return r.keys.Load()
}

// scrub is one attempt of Scrub. It holds no rows, so each part starts from the latest revision.
type scrub struct {
	*Replica
	k *keyspace.Keyspace
	// detached: k was loaded for this scrub alone, and follows nothing.
	detached bool
	// engine serves from k; nil on a standby, whose PostgreSQL then has this life.
	engine   *native.Engine
	life     uint64
	pace     damage.Pace
	progress damage.Progress
}

func (s *scrub) run(ctx context.Context) (verifiable bool, err error) {
	err = s.part(ctx, func() (err error) {
		verifiable, err = s.table.CheckState(ctx)
		return err
	})
	for _, pass := range []func(context.Context) error{s.currentKeys, s.replacedKeys, s.history, s.strayRows} {
		if err == nil {
			err = pass(ctx)
		}
	}
	return verifiable, err
}

// part runs one read, confirms its symptoms, and pauses.
func (s *scrub) part(ctx context.Context, read func() error) error {
	began := time.Now()
	var mismatch bool
	err := damage.Confirm(ctx, damage.Files, func() error {
		err := s.patiently(ctx, read)
		mismatch = errors.Is(err, damage.ErrMismatch)
		if damage.IsSymptom(err) && !s.detached {
			return cmp.Or(s.sameHistory(ctx), err)
		}
		return err
	})
	if f := damage.In(err); f.Scope != damage.None && mismatch { // a load might not notice it
		f.Scope, f.Check = damage.Keys, damage.Memory
		return f
	}
	return cmp.Or(damage.FoundBy(damage.TableRows, err), s.pace.Rest(ctx, began))
}

// patiently repeats a read that replay or a compaction has upset. Once the keyspace is replaced, no
// result counts.
func (s *scrub) patiently(ctx context.Context, read func() error) error {
	for began := time.Now(); ; {
		err := read()
		if !s.detached && s.keys.Load() != s.k {
			return keyspace.ErrDropped
		}
		again := errors.Is(err, kinetable.ErrBehind) || errors.Is(err, keyspace.ErrCompactedMeanwhile)
		if !again || time.Since(began) > scrubPatience || !timers.Sleep(ctx, replayPoll) {
			return err
		}
	}
}

// sameHistory returns an error if the table may differ from the keyspace for a good reason: a restore,
// a forced promotion, or a change of role.
func (s *scrub) sameHistory(ctx context.Context) error {
	lineage, err := s.table.Lineage(ctx)
	if errors.Is(err, pgx.ErrNoRows) || damage.IsSymptom(err) { // the symptom itself
		lineage, err = s.k.Lineage.Load(), nil
	}
	life, streams := s.cfg.StandbyLife()
	switch {
	case err != nil:
		return err
	case s.keys.Load() != s.k || lineage != s.k.Lineage.Load():
		return keyspace.ErrDropped
	case s.serving.Load() != s.engine || s.engine == nil && (!streams || life != s.life):
		return errors.New("the node's role changed during the scrub")
	}
	return nil
}

func (s *scrub) currentKeys(ctx context.Context) error {
	return s.keysAt(ctx, "reading keys and values", s.k.Committed, func(mvcc.Item) bool { return true })
}

// replacedKeys reads the rows that only reads at old revisions need.
func (s *scrub) replacedKeys(ctx context.Context) error {
	if s.k.Compacted() <= 0 {
		return nil
	}
	return s.keysAt(ctx, "reading older values", s.k.Compacted, func(i mvcc.Item) bool {
		head, _ := s.k.Index.Head(i.Key)
		return head.ID != i.ID
	})
}

// keysAt reads the wanted keys that exist at a revision, which may advance meanwhile.
func (s *scrub) keysAt(ctx context.Context, step string, revision func() int64, wanted func(mvcc.Item) bool) error {
	var done uint64
	for rest := (mvcc.Span{Open: true}); ; {
		var next string
		var visited int
		err := s.part(ctx, func() error {
			var items []mvcc.Item
			at := revision()
			next, visited = "", 0
			s.k.Index.Ascend(rest, at, func(i mvcc.Item) bool {
				if len(items) == scrubRows || visited == listRows {
					next = i.Key
					return false
				}
				if visited++; wanted(i) {
					items = append(items, i)
				}
				return true
			})
			return s.readItems(ctx, items, at)
		})
		if err != nil || next == "" {
			return err
		}
		rest.From, done = next, done+uint64(visited)
		s.progress(fmt.Sprintf("%s: %d%%", step, min(100, 100*done/uint64(max(s.k.Index.Keys(), 1)))), 0, 0)
	}
}

// readItems reads the rows of keys that exist at a revision.
func (s *scrub) readItems(ctx context.Context, items []mvcc.Item, at int64) error {
	if len(items) == 0 {
		return nil
	}
	ids, n := make([]int64, len(items)), 0
	for i := range items {
		ids[i] = items[i].ID
	}
	newest := slices.Max(ids)
	if _, err := s.compactedOnceAt(ctx, newest); err != nil {
		return err
	}
	err := s.table.Rows(ctx, ids, func(row kinetable.HistoryRow) error {
		want := items[n]
		if n++; row.Key != want.Key || row.Deleted {
			return damage.Mismatch("row %d has another key than was written", row.ID)
		}
		return nil
	})
	if errors.Is(err, kinetable.ErrMissing) {
		if compacted, readErr := s.compactedOnceAt(ctx, newest); readErr != nil {
			return readErr
		} else if compacted > at {
			return keyspace.ErrCompactedMeanwhile
		}
	}
	return err
}

// compactedOnceAt returns the table's compacted revision, or ErrBehind if a standby hasn't replayed a
// row yet.
func (s *scrub) compactedOnceAt(ctx context.Context, id int64) (int64, error) {
	_, _, compacted, err := s.table.HistoryPage(ctx, id, id, kinetable.Page{Rows: 1, Bytes: 1})
	return compacted, s.unlessPrimary(err)
}

// unlessPrimary turns ErrBehind into a symptom on a primary, which has nothing to replay. A standby's
// lost last rows are found by their Extent.
func (s *scrub) unlessPrimary(err error) error {
	if s.engine != nil && errors.Is(err, kinetable.ErrBehind) {
		return damage.Mismatch("%v", err)
	}
	return err
}

// history reads the changes that watches can still ask for, with their old values.
func (s *scrub) history(ctx context.Context) error {
	s.progress("reading the history", 0, 0)
	page := kinetable.Page{Rows: scrubRows, Bytes: watch.PageBytes}
	end := s.k.CommittedID()
	for from, more := s.k.Index.LastID(max(s.k.Compacted(), 0)), true; more && from < end; {
		err := s.part(ctx, func() error {
			rows, full, _, err := s.k.HistoryPage(ctx, s.table, from, end, page)
			if err != nil {
				return s.unlessPrimary(err)
			}
			if more = full; more {
				from = rows[len(rows)-1].ID
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// strayRows looks for compacted rows that a stale page has brought back. No compaction would delete
// them again, because the index lacks them. So even a replaced row of an existing key is damage: once
// the key is deleted and compacted, the next load would take that row for the key's newest.
func (s *scrub) strayRows(ctx context.Context) error {
	s.progress("looking for deleted keys", 0, 0)
	for before, more := int64(0), true; more; {
		err := s.part(ctx, func() error {
			known := s.k.CommittedID()
			rows, err := s.table.RowsBefore(ctx, before, listRows)
			for i := 0; err == nil && i < len(rows); i++ {
				if rows[i].ID <= known && !rows[i].Deleted {
					err = s.checkKnown(ctx, rows[i])
				}
			}
			if more = len(rows) == listRows; err == nil && more {
				before = rows[len(rows)-1].ID
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// checkKnown returns a mismatch for a row that the index lacks, unless its deletion is in progress.
func (s *scrub) checkKnown(ctx context.Context, row kinetable.LoadedRow) error {
	if s.k.Index.Has(row.Key, row.ID) {
		return nil
	}

	var swept int64
	if revision := s.k.DeletedRev.Load(); s.engine == nil && revision > 0 {
		swept = s.k.CompactedRow(revision)
	}

	exists, err := s.table.Survives(ctx, row.ID, swept)
	if err == nil && exists {
		return damage.Mismatch("row %d is back, although a compaction has deleted it", row.ID)
	}
	return err
}
