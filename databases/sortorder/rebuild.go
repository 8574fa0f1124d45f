package sortorder

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/timers"
	"kineshim/postgres"
	"kineshim/postgres/collations"
	"kineshim/postgres/reindex"
)

// pauseFactor limits the share of time that failing rebuilds take, to 5%.
const pauseFactor = 20

// job is a copy of what a rebuild needs from a database's state.
type job struct {
	period   period
	outdated []collations.Mismatch
	list     reindex.List
}

// rebuildNext runs one rebuild, if any is due.
func (k *Keeper) rebuildNext(ctx context.Context) {
	d, j := k.nextJob()
	if d == nil {
		return
	}
	defer timers.Wake(k.rebuildDue)

	k.cfg.Log.Warn("rebuilding indexes, because the sort order has changed",
		"database", d.name, "refusesSessions", j.list.Exclusive)
	began := time.Now()
	err := k.rebuild(ctx, j)
	took := time.Since(began)

	if err == nil {
		k.cfg.Log.Info("rebuilt the indexes", "database", d.name, "took", took.Round(time.Millisecond))
	} else if ctx.Err() == nil {
		k.cfg.Log.Warn("rebuilding indexes failed; queries may miss rows", "database", d.name, "error", err)
	}
	if ctx.Err() == nil { // otherwise, sessions stay out while this server stops
		k.noteRebuild(d, j.period, took, err)
	}
}

// nextJob prefers databases that admit no sessions. It returns nil if nothing is due.
func (k *Keeper) nextJob() (next *database, _ job) {
	now := k.currentPeriod()
	k.mu.Lock()
	defer k.mu.Unlock()

	for _, d := range k.databases {
		isOutdated := now.epoch != 0 && d.searched == now && d.cleared == now && len(d.outdated) > 0
		if isOutdated && (d.held || next == nil && time.Now().After(d.nextRebuild)) {
			next = d
		}
	}
	if next == nil {
		return nil, job{}
	}

	next.progress = "reading its tables"
	list := reindex.List{Database: next.name, Exclusive: next.held, Rebuilt: next.rebuilt}
	list.Starting = func(index string, number, total int) {
		k.mu.Lock()
		defer k.mu.Unlock()
		next.progress = fmt.Sprintf("index %d of %d, %s", number, total, index)
	}
	for _, m := range next.outdated {
		list.Indexes = append(list.Indexes, m.Indexes...)
	}
	return next, job{now, next.outdated, list}
}

// rebuild records the new versions after a success. After a failure, it records that sessions use the
// indexes anyway, so that a failover doesn't keep them out again.
func (k *Keeper) rebuild(ctx context.Context, j job) error {
	err := k.cfg.Postgres.RebuildListed(ctx, j.list)
	version := collations.Mismatch.Current
	if err != nil {
		version = collations.Mismatch.Served
	}

	recordErr := k.inSession(ctx, j.list.Database, func(ctx context.Context, conn *pgconn.PgConn) error {
		// Another primary may have rebuilt some of the indexes meanwhile.
		if k.cfg.Postgres.Process.Last() != j.period.postmaster {
			return postgres.ErrNotPrimary
		}
		return collations.Record(ctx, conn, j.outdated, version)
	})
	if recordErr != nil {
		return errors.Join(err, fmt.Errorf("record the collations' versions: %w", recordErr))
	}
	return err
}

func (k *Keeper) noteRebuild(d *database, in period, took time.Duration, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()

	d.progress = ""
	isCurrent := d.cleared == in
	if isCurrent {
		d.held = false
	}
	if err == nil && isCurrent {
		d.succeeded()
	}
	if err == nil {
		return
	}

	d.failures++
	if errors.Is(err, postgres.ErrDuplicateKeys) || errors.Is(err, postgres.ErrNoRoom) { // an operator's fix is awaited
		d.failures = 0
	}
	const maxDoublings = 6
	pause := max(k.retryAfter<<min(d.failures, maxDoublings), pauseFactor*took)
	d.rebuildErr = err
	d.nextRebuild = time.Now().Add(min(pause, k.maxRetryPause))
}

// succeeded notes that no index is outdated.
func (d *database) succeeded() {
	d.outdated = nil
	d.rebuilt = map[string]bool{}
	d.rebuildErr = nil
	d.nextRebuild = time.Time{}
	d.failures = 0
}
