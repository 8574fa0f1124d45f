// Package scrub reads all data of a running PostgreSQL, primary or standby, to find damage.
// ../DESIGN.md describes its three passes and their limits.
package scrub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"strconv"

	"kineshim/failover/postgres"
	"kineshim/failover/postgres/pgconf"
	"kineshim/failover/postgres/pgsession"
	"kineshim/failover/postgres/postmaster"
	"kineshim/failover/postgres/timelines"
	"kineshim/internal/damage"
	"kineshim/internal/record"
)

// Scrubber reads all data of the running server. It takes no operation lock, and is safe for
// concurrent use.
type Scrubber struct {
	cfg     *postgres.Config
	dialer  *pgsession.Dialer
	conf    *pgconf.Writer
	process *postmaster.Supervisor
	history *timelines.Store
}

// New returns a Scrubber that uses the given parts.
func New(
	cfg *postgres.Config, dialer *pgsession.Dialer, conf *pgconf.Writer, process *postmaster.Supervisor,
	history *timelines.Store,
) *Scrubber {
	return &Scrubber{cfg: cfg, dialer: dialer, conf: conf, process: process, history: history}
}

// Scrub returns nil if the data is intact, a damage.Finding with the worst scope if it is damaged,
// and any other error if it couldn't finish. progress may be nil.
//
// On a primary it causes a checkpoint and writes WAL, but commits nothing. The damage that it meets
// also changes pgmonitor's count of symptoms.
func (s *Scrubber) Scrub(ctx context.Context, pace damage.Pace, progress damage.Progress) error {
	child, err := s.process.Current()
	if err != nil {
		return fmt.Errorf("scrub: %w", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(child.Context, cancel)()
	if progress == nil {
		progress = func(string, uint64, uint64) {}
	}
	r := &run{
		Scrubber: s, child: child, pace: pace, progress: progress,
		blank: map[string][]int64{}, newest: map[string]int64{},
	}
	r.all(ctx)
	switch {
	case r.worst.Scope == damage.Files:
		return r.worst
	case r.unfinished != nil: // it may hide worse damage than an application's
		return fmt.Errorf("scrub: %w", r.unfinished)
	case r.worst.Scope != damage.None:
		return r.worst
	case r.unfinishedApplication != nil:
		return fmt.Errorf("scrub: %w", r.unfinishedApplication)
	}
	return nil
}

// run is the state of one Scrub.
type run struct {
	*Scrubber
	child    *postmaster.Child
	pace     damage.Pace
	progress damage.Progress

	databases []database
	// began is the server's state before the first pass.
	began checkpoint
	// totalBytes is the size of all files, and tableBytes how much of it SQL has covered.
	totalBytes, tableBytes uint64
	// blank lists the pages that begin with zeros, by the path of their file in the data directory.
	blank map[string][]int64
	// newest is the page with the highest LSN in each file that has one after the last checkpoint.
	newest map[string]int64

	worst damage.Finding
	// unfinished and unfinishedApplication are the first errors that left something unchecked.
	unfinished, unfinishedApplication error
}

func (r *run) all(ctx context.Context) {
	control := r.superuser("postgres")
	defer control.close()
	r.note(damage.Files, "pg_control", control.read(ctx, checkpointQuery, &r.began))
	r.note(damage.Files, "list the databases", control.read(ctx, databasesQuery, &r.databases))
	if r.unfinished != nil || r.over(ctx) {
		return
	}
	r.readFiles(ctx)
	if !r.over(ctx) {
		r.checkPages(ctx, control)
	}
	if !r.over(ctx) {
		r.note(damage.Files, "timeline history", r.checkHistory(ctx))
	}
	for _, db := range r.databases {
		if db.Connectable && !r.over(ctx) {
			r.checkDatabase(ctx, db)
		}
	}
	r.unfinished = cmp.Or(ctx.Err(), r.unfinished)
}

// note records the result of checking a part of the data. The scope is that of the part.
func (r *run) note(scope damage.Scope, part string, err error) {
	found := damage.In(err)
	switch {
	case err == nil:
	case found.Scope != damage.None:
		if scope > r.worst.Scope {
			r.worst = damage.Finding{Scope: scope, What: part + ": " + found.What}
		}
	case scope == damage.Applications:
		r.unfinishedApplication = cmp.Or(r.unfinishedApplication, fmt.Errorf("%s: %w", part, err))
	default:
		r.unfinished = cmp.Or(r.unfinished, fmt.Errorf("%s: %w", part, err))
	}
}

// over reports whether further checks can't change the result.
func (r *run) over(ctx context.Context) bool {
	return ctx.Err() != nil || r.worst.Scope == damage.Files
}

type database struct {
	OID  uint32
	Name string
	// Own: it isn't an application's.
	Own         bool
	Connectable bool
}

// databasesQuery lists our own databases first. A session would keep a template from being copied,
// and the staging database from being renamed. A connection limit of -2 marks an interrupted DROP
// DATABASE.
const databasesQuery = `SELECT json_agg(d ORDER BY own DESC, oid) FROM (SELECT oid::int8, datname AS name,
	datname IN ('` + postgres.Database + `', 'postgres', 'template0', 'template1') AS own,
	datallowconn AND NOT datistemplate AND datconnlimit <> -2 AND datname <> '` + postgres.Staging + `' AS connectable
	FROM pg_database) d`

func (db database) scope() damage.Scope {
	if db.Own {
		return damage.Files
	}
	return damage.Applications
}

// scopeOf returns the scope of damage in a file. A database's files are in a directory that is named
// after its OID.
func (r *run) scopeOf(file string) damage.Scope {
	oid, err := strconv.ParseUint(path.Base(path.Dir(file)), 10, 32)
	if err != nil {
		return damage.Files
	}
	for _, db := range r.databases {
		if db.OID == uint32(oid) {
			return db.scope()
		}
	}
	return damage.Applications // created during the scrub
}

// checkpoint is the last completed checkpoint or restartpoint.
type checkpoint struct {
	Standby  bool
	Timeline uint32
	Redo     record.LSN
	// OldestXID: all earlier transactions had ended, so their pages have been written.
	OldestXID string
}

const checkpointQuery = `SELECT json_build_object('standby', pg_is_in_recovery(), 'timeline', timeline_id,
	'redo', redo_lsn, 'oldestXID', oldest_active_xid::text) FROM pg_control_checkpoint()`

// checkHistory reads the timeline's history file, which the next start and the other node need.
func (r *run) checkHistory(ctx context.Context) error {
	last := r.began
	return damage.Confirm(ctx, damage.Files, func() error {
		spans, err := r.history.History(last.Timeline)
		switch {
		case errors.Is(err, timelines.ErrBadHistory):
			return damage.Mismatch("%v", err)
		case err == nil && !last.Standby && last.Timeline > 1 && len(spans) == 1:
			return damage.Mismatch("the history of timeline %d is missing", last.Timeline)
		}
		return err
	})
}
