package scrub

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/damage"
)

// SQLSTATEs.
const (
	unknownDatabase = "3D000"
	unknownSchema   = "3F000"
	unknownTable    = "42P01"
	unknownColumn   = "42703"
	// internalError is also the code of any error that has none of its own.
	internalError = "XX000"
)

// catalogReaders are the source files of PostgreSQL whose internal errors mean that a catalog lacks a
// row or a page, or that the relation map is invalid.
var catalogReaders = []string{"relmapper.c", "relcache.c", "lsyscache.c", "md.c", "slru.c"}

var quoted = regexp.MustCompile(`"([^"]+)"`)

// classify translates a statement's error, so that it is a symptom only if it is about stored
// bytes.
func (db database) classify(err error) error {
	e, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || damage.LacksResources(err) {
		return err
	}

	badVersionFile := e.Routine == "ValidatePgVersion"
	missingDirectory := e.Routine == "InitPostgres" && strings.Contains(e.Detail, "subdirectory")
	unrelatedInternalError := e.Code == internalError && !slices.Contains(catalogReaders, e.File)

	switch {
	case badVersionFile || missingDirectory:
		return damage.Mismatch("%s: %s", e.Message, e.Detail)
	case db.Name == "postgres" && e.Code == unknownDatabase: // any other database may have been dropped
		return damage.Mismatch("pg_database or its index has lost the database postgres")
	case damage.LacksLocale(err):
		return damage.Unverifiable{Cause: err, Remedy: "install the locale" + nameIn(e) + ", and restart kineshim"}
	case damage.LacksLibrary(err):
		return damage.Unverifiable{Cause: err, Remedy: "install the package with PostgreSQL's library" + nameIn(e)}
	case !db.own() && unrelatedInternalError:
		return errors.New(err.Error()) // without its SQLSTATE, it is no symptom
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
