package damage

import (
	"errors"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// PostgreSQL reports a missing package with the same SQLSTATEs as damage, and its messages depend on
// the version and the language. So these functions go by where in its source the error was raised.

// LacksLocale reports whether PostgreSQL has failed because a locale isn't installed.
func LacksLocale(err error) bool {
	e, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || strings.HasPrefix(e.Message, "cache lookup failed") { // a lost catalog row; never translated
		return false
	}
	return e.Routine == "CheckMyDatabase" && e.Code == "XX000" && e.Hint != "" || strings.HasPrefix(e.File, "pg_locale")
}

// LacksLibrary reports whether PostgreSQL has failed to load a library, such as an extension's.
func LacksLibrary(err error) bool {
	e, ok := errors.AsType[*pgconn.PgError](err)
	return ok && e.File == "dfmgr.c"
}
