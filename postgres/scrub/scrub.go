// Package scrub reads the data of a running PostgreSQL, primary or standby, to find damage.
// ../DESIGN.md describes its checks, what they can write, and their limits.
//
// A scrub has these steps:
//
//  1. It requests a checkpoint (server.go).
//  2. It reads the files that belong to no database (files.go), and the commit log (commits.go).
//  3. For each database (database.go), it lists the tables (catalog.go), and checks their files
//     with package tablefiles (table.go). A fault becomes a finding if no recent change explains it
//     (changes.go), and a second reading confirms it.
//  4. In kineshim's own databases, it also reads the rows through SQL (own_tables.go).
//
// Each check passes, finds damage, or leaves its part unverified (results.go).
package scrub

import (
	"context"
	"fmt"
	"slices"

	"kineshim/internal/damage"
	"kineshim/postgres"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/postmaster"
	"kineshim/postgres/replication"
	"kineshim/postgres/tablefiles"
	"kineshim/postgres/timelines"
)

// Scrubber reads the data of the running server. It takes no operation lock, and is safe for
// concurrent use.
type Scrubber struct {
	cfg     *postgres.Config
	dialer  *pgsession.Dialer
	process *postmaster.Supervisor
	history *timelines.Store
	primary *replication.Primary
}

// New returns a Scrubber that uses the given parts.
func New(
	cfg *postgres.Config, dialer *pgsession.Dialer, process *postmaster.Supervisor, history *timelines.Store,
	primary *replication.Primary,
) *Scrubber {
	return &Scrubber{cfg: cfg, dialer: dialer, process: process, history: history, primary: primary}
}

// Scrub checks what the request covers. On a primary it causes a checkpoint, but commits nothing.
func (s *Scrubber) Scrub(ctx context.Context, req damage.Request) damage.Report {
	req.Known = req.Known.Of(damage.FileScrub)
	if req.Covers == damage.KnownFindings && len(req.Known) == 0 {
		return damage.Report{}
	}
	return s.newRun(req).complete(ctx, (*run).checkAll)
}

// run is the state of one Scrub.
type run struct {
	*Scrubber
	results
	throttle
	covers damage.Coverage
	child  *postmaster.Child
	// control is a session in the database postgres.
	control   *session
	files     *tablefiles.Checker
	server    server
	databases []database
}

func (s *Scrubber) newRun(req damage.Request) *run {
	return &run{Scrubber: s, covers: req.Covers, known: req.Known, throttle: newThrottle(req)}
}

// complete runs a check, and returns its report. If the check is cut short, all that it covers is
// unverified.
func (r *run) complete(ctx context.Context, check func(*run, context.Context)) damage.Report {
	if err := r.perform(ctx, check); err != nil {
		err = fmt.Errorf("scrub: %w", err)
		r.unverified(damage.Files, err)
		if r.covers != damage.OwnDatabases {
			r.unverified(damage.Applications, err)
		}
	}
	return r.report()
}

// perform prepares the run, and calls check. It returns an error if that didn't finish, as when
// PostgreSQL exits.
func (r *run) perform(ctx context.Context, check func(*run, context.Context)) (err error) {
	r.child, err = r.process.Current()
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.child.Context, cancel)()

	r.control = r.session(database{Name: "postgres"}, catalogSettings)
	defer r.control.close()
	r.files = r.newChecker(ctx)
	if err := r.begin(ctx); err != nil {
		return err
	}

	check(r, ctx)
	return ctx.Err()
}

// checkAll checks everything that the request covers.
func (r *run) checkAll(ctx context.Context) {
	r.withdrawDropped()

	covered := slices.DeleteFunc(slices.Clone(r.databases), func(db database) bool { return !r.includes(db) })
	for _, db := range covered {
		r.totalBytes += r.sizeOf(db)
	}

	if r.covers != damage.OtherDatabases {
		r.checkSharedFiles(ctx)
		r.checkCommitLog(ctx)
	}
	for _, db := range covered {
		if ctx.Err() == nil && !r.commitLogDamaged() {
			r.checkDatabase(ctx, db)
		}
	}
}

// includes reports whether the request covers any part of a database.
func (r *run) includes(db database) bool {
	switch r.covers {
	case damage.OwnDatabases:
		return db.own()
	case damage.OtherDatabases:
		return !db.own()
	case damage.KnownFindings:
		return slices.ContainsFunc(r.known, db.has)
	}
	return true
}

// wants reports whether the request covers a file, given that it includes its database.
func (r *run) wants(file string) bool {
	return r.covers != damage.KnownFindings || len(r.knownIn(file)) > 0
}
