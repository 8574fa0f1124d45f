package pgupgrade

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres"
	"kineshim/postgres/pgsession"
)

// Fill returns when every database of the primary has a copy here that is being kept up to date.
// Valid copies are kept. So Fill may be called at any time, and repairs what has gone wrong since:
// a lost slot, a changed definition, a new database. After an error or a crash, it continues after
// the last complete database.
func (u *Successor) Fill(ctx context.Context, report func(postgres.Progress)) error {
	if report == nil {
		report = func(postgres.Progress) {}
	}
	f := &filling{Successor: u, report: report, began: time.Now()}
	if err := f.fill(ctx); err != nil {
		return fmt.Errorf("fill the new database: %w", err)
	}
	return nil
}

// filling is one call of Fill.
type filling struct {
	*Successor
	report func(postgres.Progress)
	began  time.Time
	source source
	tools  *tools
	whole  progress
}

func (f *filling) step(step string, done, total uint64) {
	f.report(
		postgres.Progress{
			What: "upgrade", Step: step, DoneBytes: min(done, total), TotalBytes: total, Elapsed: time.Since(f.began),
		},
	)
}

func (f *filling) fill(ctx context.Context) (err error) {
	f.step("asking the primary", 0, 0)
	if f.source, err = f.look(ctx); err != nil {
		return err
	}
	if f.whole, err = f.read(); err != nil {
		return err
	}
	d, err := f.server.Inspect(ctx)
	if err != nil {
		return err
	}
	major, err := f.server.MajorVersion(ctx)
	if err != nil {
		return err
	}
	// Without database postgres, whose copy was interrupted, the server here can't even be queried.
	if _, ok := f.whole.Databases["postgres"]; !ok || !d.Complete || f.whole.Source != f.source.identity ||
		f.whole.Major != major {
		if err := f.discardCopy(ctx, major); err != nil {
			return err
		}
	}
	f.step("starting", 0, 0)
	if err := f.start(ctx); err != nil {
		return err
	}
	if err := f.fits(ctx, f.source); err != nil {
		return err
	}
	if f.tools, err = f.Successor.tools(ctx, f.source.identity); err != nil {
		return err
	}
	if err := f.fillRoles(ctx); err != nil {
		return err
	}
	for _, d := range f.source.databases {
		if good, err := f.isCurrent(ctx, d); err != nil || good {
			if err != nil {
				return err
			}
			continue
		}
		err := f.fillDatabase(ctx, d)
		if errors.Is(err, ErrLost) {
			// The first session that reads new rows writes to WAL that their transactions have
			// ended, which takes as many pages as the table has. The second one doesn't.
			f.log.Warn("copying a database again", "database", d.Name, "why", err)
			err = f.fillDatabase(ctx, d)
		}
		if err != nil {
			return fmt.Errorf("database %s: %w", d.Name, err)
		}
	}
	return f.dropOthers(ctx)
}

// discardCopy discards a copy of another primary, of another timeline of this one, or of another
// version.
func (f *filling) discardCopy(ctx context.Context, major int) error {
	f.log.Info("creating a new database for the copy", "major", major, "source", f.source.identity,
		"before", f.whole.Source)
	if err := f.remove(ctx); err != nil {
		return err
	}
	if err := f.checkDisk(f.source); err != nil {
		return err
	}
	if err := Clean(ctx, f.onSource); err != nil {
		return err
	}
	f.whole = progress{Source: f.source.identity, Major: major, Databases: map[string]filled{"postgres": {}}}
	return nil
}

func (f *filling) fillRoles(ctx context.Context) error {
	r, err := f.tools.roles(ctx)
	if err != nil {
		return err
	}
	if f.whole.Roles != "" && f.whole.Roles != r.digest() {
		// Privileges that were revoked from a role would otherwise remain here.
		f.log.Info("roles have changed on the primary: starting the copy again")
		if err := f.discardCopy(ctx, f.whole.Major); err != nil {
			return err
		}
		if err := f.start(ctx); err != nil {
			return err
		}
	}
	if err := in(ctx, f.here, "template1", func(conn *pgconn.PgConn) error {
		return r.apply(ctx, f.tools, conn)
	}); err != nil {
		return fmt.Errorf("roles: %w", err)
	}
	f.whole.Roles = r.digest()
	return f.write(f.whole)
}

// isCurrent reports whether a database has a copy that is kept up to date and has the primary's
// definitions.
func (f *filling) isCurrent(ctx context.Context, d database) (bool, error) {
	have, ok := f.whole.Databases[d.Name]
	if !ok || have.Schema == "" || len(d.Unpublished) > 0 {
		return false, nil
	}
	f.step("comparing the definitions of "+d.Name, 0, 0)
	schema, err := f.tools.schema(ctx, d.Name, "")
	if err != nil {
		return false, err
	}
	if schema != have.Schema {
		f.log.Info("definitions have changed on the primary: copying a database again", "database", d.Name)
		return false, nil
	}
	if have.Slot == "" {
		return true, nil
	}
	if err := f.checkSlot(ctx, have.Slot); errors.Is(err, ErrLost) {
		f.log.Warn("copying a database again", "database", d.Name, "why", err)
		return false, nil
	} else if err != nil {
		return false, err
	}
	// The primary's address may have changed.
	return true, in(ctx, f.here, d.Name, func(conn *pgconn.PgConn) error {
		return pgsession.Execute(ctx, conn,
			fmt.Sprintf(`ALTER SUBSCRIPTION %s CONNECTION %s; ALTER SUBSCRIPTION %s ENABLE`, mark,
				quote(f.subscribing(d.Name)), mark))
	})
}

// checkSlot returns ErrLost unless the slot has retained all the WAL that is needed.
func (f *filling) checkSlot(ctx context.Context, slot string) error {
	var works bool
	err := in(ctx, f.onSource, "postgres", func(conn *pgconn.PgConn) error {
		return query(ctx, conn,
			`SELECT to_json(EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = `+quote(slot)+` AND `+slotWorks+`))`,
			&works)
	})
	if err == nil && !works {
		err = fmt.Errorf("%w (slot %s)", ErrLost, slot)
	}
	return err
}

// slotWorks is true for a slot that has retained all the WAL that is needed.
const slotWorks = `restart_lsn IS NOT NULL AND wal_status IS DISTINCT FROM 'lost'`

func (f *filling) fillDatabase(ctx context.Context, d database) error {
	delete(f.whole.Databases, d.Name)
	if err := f.write(f.whole); err != nil {
		return err
	}
	if err := f.drop(ctx, d.Name); err != nil {
		return err
	}
	slot := fmt.Sprintf("%s_%d", mark, d.OID)
	f.step("waiting for open transactions in "+d.Name, 0, d.Size)
	m, err := f.beginReplication(ctx, d, slot)
	if err != nil {
		return err
	}
	defer pgsession.CloseSession(m.conn)
	fresh := filled{Slot: slot}
	if len(d.Tables) == 0 {
		fresh.Slot = ""
	}
	if fresh.Schema, err = f.tools.schema(ctx, d.Name, m.snapshot); err != nil {
		return err
	}
	if err := f.load(ctx, d, m.snapshot); err != nil {
		return err
	}

	f.step("following "+d.Name, d.Size, d.Size)
	if err := in(ctx, f.here, d.Name, func(conn *pgconn.PgConn) error {
		return f.follow(ctx, conn, d, &fresh)
	}); err != nil {
		return err
	}
	if fresh.Slot != "" {
		if err := f.checkSlot(ctx, slot); err != nil {
			return err
		}
	}
	f.whole.Databases[d.Name] = fresh
	return f.write(f.whole)
}

// beginReplication creates the publication and then the slot. A database without tables needs only
// the snapshot.
func (f *filling) beginReplication(ctx context.Context, d database, slot string) (*moment, error) {
	err := in(ctx, f.onSource, d.Name, func(conn *pgconn.PgConn) error {
		if err := dropSlots(ctx, conn, slot); err != nil {
			return err
		}
		return publish(ctx, conn, d.Tables)
	})
	if err != nil {
		return nil, err
	}
	if len(d.Tables) == 0 {
		slot += " TEMPORARY"
	}
	return f.begin(ctx, d.Name, slot)
}

// follow subscribes the copy to everything after the snapshot, and prepares it for queries. The
// dump also contains our own publication, which is dropped.
func (f *filling) follow(ctx context.Context, conn *pgconn.PgConn, d database, fresh *filled) (err error) {
	if fresh.Slot != "" {
		if err := pgsession.Execute(ctx, conn, `DROP PUBLICATION `+mark); err != nil {
			return err
		}
		if fresh.Revoke, err = f.subscribe(ctx, conn, d, fresh.Slot); err != nil {
			return err
		}
	}

	// PostgreSQL runs this as each table's owner.
	if err := pgsession.Execute(ctx, conn, `VACUUM (ANALYZE)`); err != nil {
		return err
	}
	return pgsession.Execute(ctx, conn, `CHECKPOINT`) // before the state file lists it as complete
}

// drop removes a database here, with its subscription.
func (f *filling) drop(ctx context.Context, database string) error {
	return in(ctx, f.here, "template1", func(conn *pgconn.PgConn) error {
		var is struct{ Template, Subscribed bool }
		err := query(ctx, conn,
			`SELECT json_build_object('template', coalesce(bool_or(datistemplate), false), 'subscribed', count(s.oid) > 0)
			FROM pg_database d LEFT JOIN pg_subscription s ON s.subdbid = d.oid WHERE datname = `+quote(database),
			&is)
		if err == nil && is.Subscribed {
			err = in(ctx, f.here, database, func(conn *pgconn.PgConn) error { return unsubscribe(ctx, conn) })
		}
		if err == nil && is.Template {
			err = pgsession.Execute(ctx, conn, `ALTER DATABASE `+name(database)+` IS_TEMPLATE false`)
		}
		if err != nil {
			return err
		}
		return pgsession.Execute(ctx, conn, `DROP DATABASE IF EXISTS `+name(database)+` WITH (FORCE)`)
	})
}

// dropOthers removes databases that the primary no longer has.
func (f *filling) dropOthers(ctx context.Context) error {
	var here []string
	err := in(ctx, f.here, "template1", func(conn *pgconn.PgConn) error {
		return query(ctx, conn,
			`SELECT json_agg(datname) FROM pg_database WHERE datname NOT IN ('template0', 'template1')`, &here)
	})
	if err != nil {
		return err
	}
	for _, name := range here {
		if slices.ContainsFunc(f.source.databases, func(d database) bool { return d.Name == name }) {
			continue
		}
		delete(f.whole.Databases, name)
		if err := errors.Join(f.write(f.whole), f.drop(ctx, name)); err != nil {
			return err
		}
	}
	return nil
}

// meterInterval is how often the copy's size is measured.
const meterInterval = time.Second

// meter reports the progress of a copy, by the size of its files.
type meter struct {
	from io.Reader
	next time.Time
	look func()
}

func (f *filling) newMeter(ctx context.Context, d database) *meter {
	return &meter{look: func() {
		var size uint64
		err := in(ctx, f.here, "template1", func(conn *pgconn.PgConn) error {
			return query(ctx, conn,
				`SELECT to_json(coalesce(sum(pg_database_size(oid)), 0)) FROM pg_database WHERE datname = `+quote(d.Name),
				&size)
		})
		if err == nil { // otherwise next time
			f.step("copying "+d.Name, size, d.Size)
		}
	}}
}

func (m *meter) through(r io.Reader) io.Reader {
	m.from = r
	return m
}

func (m *meter) Read(p []byte) (int, error) {
	if now := time.Now(); now.After(m.next) {
		m.next = now.Add(meterInterval)
		m.look()
	}
	return m.from.Read(p)
}
