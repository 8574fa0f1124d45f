package scrub

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/damage"
)

// catalogReaders are the source files of PostgreSQL whose internal errors mean that a catalog lacks a
// row or a page, or that the relation map is invalid.
var catalogReaders = []string{"relmapper.c", "relcache.c", "lsyscache.c", "md.c", "slru.c"}

var quoted = regexp.MustCompile(`"([^"]+)"`)

// classify returns a symptom only for an error about stored bytes.
func (db database) classify(err error) error {
	e, ok := errors.AsType[*pgconn.PgError](err)
	switch {
	case !ok:
		return err
	case e.Routine == "ValidatePgVersion" || e.Routine == "InitPostgres" && strings.Contains(e.Detail, "subdirectory"):
		return damage.Mismatch("%s: %s", e.Message, e.Detail)
	case db.Name == "postgres" && e.Code == "3D000": // any other database may have been dropped
		return damage.Mismatch("pg_database or its index has lost the database postgres")
	case damage.LacksLocale(err):
		return damage.Unverifiable{Cause: err, Remedy: "install the locale" + nameIn(e) + ", and restart kineshim"}
	case damage.LacksLibrary(err):
		return damage.Unverifiable{Cause: err, Remedy: "install the package with PostgreSQL's library" + nameIn(e)}
	case !db.own() && e.Code == "XX000" && !slices.Contains(catalogReaders, e.File): // any error without a code
		return errors.New(err.Error())
	}
	return err
}

// nameIn returns the first name that an error quotes, after a space.
func nameIn(e *pgconn.PgError) string {
	if m := quoted.FindStringSubmatch(e.Message + e.Detail); m != nil {
		return " " + m[1]
	}
	return ""
}
