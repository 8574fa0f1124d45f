package pgupgrade

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"kineshim/postgres"
	"kineshim/postgres/pgsession"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sync/errgroup"
)

// ErrChanged: something that isn't replicated has changed on the primary. Fill copies it.
var ErrChanged = errors.New("definitions have changed on the primary since they were copied")

// Result is a complete new database.
type Result struct {
	// Dir is its data directory, for pgserver.Server.Adopt.
	Dir      string
	SystemID uint64
	Major    int
}

// finishTimeout limits Finish, because clients are waiting. It takes about a second if the copy
// isn't far behind.
const finishTimeout = 30 * time.Second

// finalCleanTimeout limits the removal of what was created on the primary.
const finalCleanTimeout = 2 * time.Second

// Finish copies the remaining changes, stops replication and shuts the new database down cleanly.
// The primary must be running but not serving clients: anything that it acknowledges after this
// call begins may be missing from the copy.
//
// After an error the primary is unaffected and can resume serving. Only Fill can determine whether
// the copy is still valid.
func (u *Successor) Finish(ctx context.Context) (Result, error) {
	ctx, cancel := context.WithTimeout(ctx, finishTimeout)
	defer cancel()
	r, err := u.finish(ctx)
	if err != nil {
		return Result{}, fmt.Errorf("finish the new database: %w", err)
	}
	return r, nil
}

func (u *Successor) finish(ctx context.Context) (Result, error) {
	p, err := u.read()
	if err != nil {
		return Result{}, err
	}
	t, err := u.tools(ctx, p.Source)
	if err != nil {
		return Result{}, err
	}
	if err := u.last(ctx, t, p); err != nil {
		return Result{}, err
	}
	// From here on the copy is no longer kept up to date.
	databases := p.Databases
	p.Databases = nil
	if err := u.write(p); err != nil {
		return Result{}, err
	}
	for name, d := range databases {
		if d.Slot == "" {
			continue
		}
		err := in(ctx, u.here, name, func(conn *pgconn.PgConn) error {
			if err := unsubscribe(ctx, conn); err != nil {
				return err
			}
			return pgsession.Execute(ctx, conn, d.Revoke)
		})
		if err != nil {
			return Result{}, err
		}
	}
	cleaned := make(chan struct{})
	defer func() { <-cleaned }()
	go func() { // in parallel, because clients are waiting
		defer close(cleaned)
		bounded, cancel := context.WithTimeout(ctx, finalCleanTimeout)
		defer cancel()
		if err := Clean(bounded, u.onSource); err != nil {
			u.log.Warn("can't remove the upgrade's slots and publications from the former primary yet", "error", err)
		}
	}()
	if err := u.checkpoint(ctx); err != nil {
		return Result{}, err
	}
	d, err := u.server.Inspect(ctx)
	if err != nil {
		return Result{}, err
	}
	return Result{Dir: u.dir, SystemID: d.SystemID, Major: u.server.Major()}, u.server.Close(ctx)
}

// maxParallel limits the steps of last, each of which takes a connection of the primary.
const maxParallel = 8

// last does everything that must wait until the primary has stopped serving, in parallel, because
// clients are waiting.
func (u *Successor) last(ctx context.Context, t *tools, p progress) error {
	all, ctx := errgroup.WithContext(ctx) // the first error cancels the rest
	all.SetLimit(maxParallel)
	all.Go(func() error {
		s, err := u.look(ctx)
		if err != nil {
			return err
		}
		return p.covers(s)
	})
	all.Go(func() error { return u.clearEpochTimeline(ctx) })
	var slots []string
	for name, d := range p.Databases {
		if d.Slot != "" {
			slots = append(slots, d.Slot)
		}
		all.Go(func() error { return u.lastOf(ctx, t, name, d.Schema) })
	}
	all.Go(func() error {
		return in(ctx, u.onSource, "postgres", func(conn *pgconn.PgConn) error {
			at, err := position(ctx, conn)
			if err != nil {
				return err
			}
			return await(ctx, conn, at, slots)
		})
	})
	all.Go(func() error {
		r, err := t.roles(ctx)
		if err != nil {
			return err
		}
		if r.digest() != p.Roles {
			return fmt.Errorf("%w: its roles", ErrChanged)
		}
		return in(ctx, u.here, "template1", func(conn *pgconn.PgConn) error { return r.apply(ctx, t, conn) })
	})
	return all.Wait()
}

// clearEpochTimeline changes the copied epoch, whose timeline is the old database's. This one may have
// reached the same number, and the check of the commit log would then report interrupted transactions.
func (u *Successor) clearEpochTimeline(ctx context.Context) error {
	return in(ctx, u.here, postgres.Database, func(conn *pgconn.PgConn) error {
		return pgsession.Execute(ctx, conn, `UPDATE kineshim.epoch SET timeline = 0`)
	})
}

// covers returns ErrChanged unless this is a copy of exactly these databases.
func (p progress) covers(s source) error {
	if s.identity != p.Source {
		return fmt.Errorf("%w: it is on timeline %d, and was on %d", ErrChanged, s.Timeline, p.Source.Timeline)
	}
	for _, d := range s.databases {
		if _, ok := p.Databases[d.Name]; !ok {
			return fmt.Errorf("%w: database %s is not copied yet", ErrChanged, d.Name)
		}
		if len(d.Unpublished) > 0 {
			return fmt.Errorf("%w: table %s in database %s is not replicated", ErrChanged, d.Unpublished[0], d.Name)
		}
	}
	if len(p.Databases) > len(s.databases) {
		return fmt.Errorf("%w: a database was dropped", ErrChanged)
	}
	return nil
}

// lastOf checks that a database's definitions are still those that were copied, and sets its
// sequences.
func (u *Successor) lastOf(ctx context.Context, t *tools, database, schema string) error {
	now, err := t.schema(ctx, database, "")
	if err != nil {
		return err
	}
	if now != schema {
		return fmt.Errorf("%w: database %s", ErrChanged, database)
	}
	var set []string
	err = in(ctx, u.onSource, database, func(conn *pgconn.PgConn) error { return sequences(ctx, conn, &set) })
	if err != nil || len(set) == 0 {
		return err
	}
	return in(ctx, u.here, database,
		func(conn *pgconn.PgConn) error { return pgsession.Execute(ctx, conn, strings.Join(set, ";")) })
}

// sequences returns statements that set all sequences to their current values.
func sequences(ctx context.Context, conn *pgconn.PgConn, set *[]string) error {
	var names []string
	err := query(ctx, conn, `SELECT coalesce(json_agg(format('%I.%I', n.nspname, c.relname)), '[]')
		FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.relkind = 'S'
			AND c.relpersistence <> 't'`, &names)
	if err != nil || len(names) == 0 {
		return err
	}
	var each []string
	for _, n := range names {
		each = append(each, `SELECT format('SELECT setval(%L, %s, %L)', `+quote(n)+`, last_value, is_called) AS s FROM `+n)
	}
	return query(ctx, conn, `SELECT json_agg(s) FROM (`+strings.Join(each, " UNION ALL ")+`) q`, set)
}
