package scrub

import (
	"context"
	"path"
	"regexp"
	"slices"
	"strings"

	"kineshim/internal/damage"
	"kineshim/postgres"
)

type database struct {
	OID, Name string
	// Open is true if the database allows connections.
	Open bool
}

// databasesQuery lists postgres first, because its check includes the shared catalogs. A connection
// limit of -2 marks a DROP DATABASE that is running, or was interrupted.
const databasesQuery = `SELECT json_agg(json_build_object('oid', oid::text, 'name', datname, 'open', datallowconn)
	ORDER BY datname <> 'postgres', datname <> '` + postgres.Database + `', oid) FROM pg_database WHERE datconnlimit <> -2`

func (r *run) listDatabases(ctx context.Context) (all []database, err error) {
	err = r.control.query(ctx, databasesQuery, &all)
	return all, err
}

// scope returns what damage in the database affects. It depends on the name, which only a role that
// may create databases can change.
func (db database) scope() damage.Scope {
	switch {
	case db.own():
		return damage.Files
	case db.Name == "template0", db.Name == "template1":
		return damage.Templates
	}
	return damage.Applications
}

func (db database) own() bool { return postgres.IsOwnDatabase(db.Name) }

// hasShared reports whether the database's check includes the shared catalogs.
func (db database) hasShared() bool { return db.Name == "postgres" }

// connectable is false where a session would keep a database from being copied or renamed.
func (db database) connectable() bool {
	return db.Open && db.scope() != damage.Templates && db.Name != postgres.Staging
}

// part returns the finding that a check of a file would make. file may be empty.
func (db database) part(what, file, evidence string) damage.Finding {
	f := damage.Finding{Scope: db.scope(), What: what, File: file, Evidence: evidence}
	if !isShared(file) {
		f.Database = db.Name
		f.What += " in database " + db.Name
	}
	return f
}

func isShared(file string) bool { return path.Dir(file) == "global" }

// has reports whether a finding is in this database. It compares OIDs, because a restore gives the
// name to another database.
func (db database) has(f damage.Finding) bool {
	return databaseOf(f) == db.OID || (db.hasShared() && isShared(f.File))
}

var databaseFile = regexp.MustCompile(`^(?:base|pg_tblspc/\d+/[^/]+)/(\d+)/`)

// databaseOf returns the OID of the database that a finding is in, or "".
func databaseOf(f damage.Finding) string {
	if m := databaseFile.FindStringSubmatch(f.File); m != nil {
		return m[1]
	}

	for _, prefix := range []string{byCatalog, byCatalogQuery, byDirectory} {
		if oid, ok := strings.CutPrefix(f.Evidence, prefix); ok {
			return oid
		}
	}
	return ""
}

// withdrawDropped withdraws the findings in dropped databases. The directory must be gone too,
// because a damaged pg_database may have lost the database's row.
func (r *run) withdrawDropped() {
	r.withdraw(func(f damage.Finding) bool {
		listed := slices.ContainsFunc(r.databases, func(db database) bool { return db.has(f) })
		oid := databaseOf(f)
		return oid != "" && !listed && r.files.Empty("base/"+oid)
	})
}

// replaced reports whether a database is known to have been dropped or renamed during the scrub.
func (r *run) replaced(ctx context.Context, db database) (bool, error) {
	now, err := r.listDatabases(ctx)
	return err == nil && !slices.Contains(now, db), err
}
