package pgsession

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"
)

// Note is a small value that is replicated with the data, but is no part of any dump. It is stored
// as the comment on the catalog of that name, in the database postgres.
type Note string

// The notes in use.
const (
	// CollationsNote is the last epoch whose primary has recorded its collation versions.
	CollationsNote Note = "pg_collation"
	// DuplicatesNote lists the tables in which a rebuild has found duplicate keys.
	DuplicatesNote Note = "pg_index"
)

// Read decodes the note into out, which stays as it is if there is no note.
func (n Note) Read(ctx context.Context, conn *pgconn.PgConn, out any) error {
	_, err := QueryJSON(ctx, conn, fmt.Sprintf(`SELECT description FROM pg_description
		WHERE (objoid, classoid, objsubid) = ('%s'::regclass, 'pg_class'::regclass, 0)`, n), out)
	return err
}

// Write replaces the note, on a primary.
func (n Note) Write(ctx context.Context, conn *pgconn.PgConn, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	literal, err := conn.EscapeString(string(text))
	if err != nil {
		return err
	}
	return Execute(ctx, conn, fmt.Sprintf(`COMMENT ON TABLE pg_catalog.%s IS '%s'`, n, literal))
}
