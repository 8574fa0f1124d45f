package pgupgrade

import (
	"bytes"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"kineshim/postgres"
	"kineshim/postgres/pgexec"
)

// An application's code runs when its rows are loaded, and when its objects are created: PostgreSQL
// evaluates immutable functions and the checks of domains then. So the owner's own login does both.
// A superuser's session with another role wouldn't do, because SQL can reset the role.

// load creates a database here, with its definitions and its rows as of the snapshot.
func (f *filling) load(ctx context.Context, d database, snapshot string) error {
	meter := f.newMeter(ctx, d)
	if d.Owner == "" {
		dump := f.tools.dumping(d.Name, "--create", "--snapshot="+snapshot)
		psql := f.tools.restoring(f.tools.here, "template1", d.ExtensionSchemas)
		if err := f.tools.execute(ctx, dump, psql, meter); err != nil {
			return err
		}
		return f.correctExtensions(ctx, d.Name)
	}

	// Finish gives all roles their passwords, limits and settings again.
	return f.server.BorrowRole(ctx, d.Owner, func(conninfo string) error {
		l := &loading{filling: f, database: d, snapshot: snapshot, asOwner: conninfo, meter: meter}
		return l.run(ctx)
	})
}

// loading is the load of an application's database.
type loading struct {
	*filling
	database database
	snapshot string
	// asOwner is the connection string of the owner's login.
	asOwner string
	meter   *meter
	// archive has the definitions, in pg_dump's custom format.
	archive []byte
}

func (l *loading) run(ctx context.Context) (err error) {
	dumping := func(args ...string) pgexec.Program {
		return l.tools.dumping(l.database.Name, append(args, "--snapshot="+l.snapshot)...)
	}
	definitions := dumping("--create", "--format=custom", "--section=pre-data", "--section=post-data")
	l.archive, err = l.tools.output(ctx, definitions)
	if err != nil {
		return err
	}
	before, err := l.entries(ctx, "pre-data")
	if err != nil {
		return err
	}
	after, err := l.entries(ctx, "post-data")
	if err != nil {
		return err
	}

	creation, before := split(before, isOfDatabase)
	lastOfBefore, before := split(before, comesLast)
	lastOfAfter, after := split(after, comesLast)

	asSuperuser := l.tools.restoring(l.tools.here, "template1", nil)
	if err := l.restore(ctx, creation, asSuperuser, "--create"); err != nil {
		return err
	}
	if err := l.restoreEach(ctx, before); err != nil {
		return err
	}
	// The owner needs its privileges on the extensions' tables to load their rows.
	if err := l.correctExtensions(ctx, l.database.Name); err != nil {
		return err
	}
	if err := l.tools.execute(ctx, dumping("--section=data"), l.session(l.asOwner), l.meter); err != nil {
		return err
	}
	return l.restoreEach(ctx, slices.Concat(after, lastOfBefore, lastOfAfter))
}

func (l *loading) session(conninfo string) pgexec.Program {
	return l.tools.restoring(conninfo, l.database.Name, l.database.ExtensionSchemas)
}

func (l *loading) pgRestore(args ...string) pgexec.Program {
	return pgexec.Program{Dir: l.tools.dir, Name: "pg_restore", Args: args, In: bytes.NewReader(l.archive)}
}

// entries lists a section of the archive.
func (l *loading) entries(ctx context.Context, section string) (all []entry, _ error) {
	list, err := l.tools.output(ctx, l.pgRestore("--list", "--create", "--section="+section))
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(list)) {
		if !strings.HasPrefix(line, ";") {
			all = append(all, entry(line))
		}
	}
	return all, nil
}

// restoreEach restores the entries in their order, each through the login that it needs.
func (l *loading) restoreEach(ctx context.Context, entries []entry) error {
	for len(entries) > 0 {
		privileged := needsSuperuser(entries[0])
		n := slices.IndexFunc(entries, func(e entry) bool { return needsSuperuser(e) != privileged })
		if n < 0 {
			n = len(entries)
		}

		conninfo := l.asOwner
		if privileged {
			conninfo = l.tools.here
		}
		if err := l.restore(ctx, entries[:n], l.session(conninfo)); err != nil {
			return err
		}
		entries = entries[n:]
	}
	return nil
}

func (l *loading) restore(ctx context.Context, entries []entry, psql pgexec.Program, args ...string) error {
	list := l.server.Dir.Path("entries.list")
	if err := l.server.Dir.WriteFile(list, []byte(strings.Join(entries, ""))); err != nil {
		return fmt.Errorf("write the list for pg_restore: %w", err)
	}
	return l.tools.execute(ctx, l.pgRestore(append(args, "--file=-", "--use-list="+list)...), psql, l.meter)
}

// entry is a line of pg_restore --list: "ID; CATALOG OID KIND SCHEMA NAME OWNER\n". CATALOG is the OID
// of the object's catalog, or 0. An application chooses only the schema and the name, and pg_restore
// replaces line breaks in them.
type entry = string

var (
	// 1262 is pg_database.
	databaseEntry = regexp.MustCompile(
		`^\d+; (1262 |0 0 (DATABASE PROPERTIES|(ACL|COMMENT|SECURITY LABEL) - DATABASE) )`)
	remarkEntry    = regexp.MustCompile(`^\d+; 0 0 (COMMENT|SECURITY LABEL) `)
	privilegeEntry = regexp.MustCompile(`^\d+; 0 0 ACL `)
	// These have no expression that could be evaluated, and their owner may be unable to create them:
	// schemas (2615), extensions (3079), foreign servers (1417) and their users, and publications (6104).
	inertEntry = regexp.MustCompile(`^\d+; ((2615|3079|1417|6104) |0 0 USER MAPPING )`)
)

func isOfDatabase(e entry) bool { return databaseEntry.MatchString(e) }

func isSuperusers(e entry) bool { return strings.HasSuffix(e, " "+postgres.Superuser+"\n") }

// comesLast is true for the privileges on the application's objects, because the owner may have
// revoked some that the load needs. It is true for comments, so that they share one session.
func comesLast(e entry) bool {
	return remarkEntry.MatchString(e) || (privilegeEntry.MatchString(e) && !isSuperusers(e))
}

// needsSuperuser is false for any kind of entry that isn't known to be harmless, unless the object is
// the superuser's own.
func needsSuperuser(e entry) bool {
	return isSuperusers(e) || comesLast(e) || inertEntry.MatchString(e)
}

// split returns the entries that match, and the others.
func split(entries []entry, match func(entry) bool) (matching, others []entry) {
	for _, e := range entries {
		if match(e) {
			matching = append(matching, e)
		} else {
			others = append(others, e)
		}
	}
	return matching, others
}
