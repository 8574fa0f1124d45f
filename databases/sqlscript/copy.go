package sqlscript

import (
	"cmp"
	"context"
	"io"
	"regexp"

	"kineshim/postgres/pgsession"
)

// dumpedCopy matches pg_dump's statement, which has no options, and its table.
var dumpedCopy = regexp.MustCompile(`^COPY ((?:\w+|"[^"]+")\.(?:\w+|"[^"]+")) \(.*\) FROM stdin$`)

// isNewTable finds a plain table that has never had a row. Without triggers, it has no foreign keys either.
const isNewTable = `SELECT FROM pg_catalog.pg_class WHERE oid = pg_catalog.to_regclass($1)
	AND relkind = 'r' AND NOT relhastriggers AND pg_catalog.pg_relation_size(oid) = 0`

func (l *loader) copy(ctx context.Context, sql string) error {
	if l.elsewhere {
		return l.script.copyRows(io.Discard)
	}

	m := dumpedCopy.FindStringSubmatch(sql)
	if m == nil || l.conn.TxStatus() != 'I' || !l.script.hasManyRows() {
		return l.copyRows(ctx, sql)
	}
	found := l.conn.ExecParams(ctx, isNewTable, [][]byte{[]byte(m[1])}, nil, nil, nil).Read()
	switch {
	case found.Err != nil:
		return found.Err
	case len(found.Rows) == 0:
		return l.copyRows(ctx, sql)
	}
	return l.copyFrozen(ctx, m[1], sql)
}

// copyFrozen writes rows that need no hint bits. Otherwise the first index would change every page
// again, and so write the table a second time, to the disk and to the WAL. PostgreSQL allows that only
// for a table that the same transaction has created or truncated.
func (l *loader) copyFrozen(ctx context.Context, table, sql string) error {
	if err := pgsession.Execute(ctx, l.conn, "BEGIN; TRUNCATE ONLY "+table); err != nil {
		return err
	}
	if err := l.copyRows(ctx, sql+" WITH (FREEZE)"); err != nil {
		return err
	}
	return pgsession.Execute(ctx, l.conn, "COMMIT")
}

func (l *loader) copyRows(ctx context.Context, sql string) error {
	rows, w := io.Pipe()
	copied := make(chan error, 1)
	go func() {
		_, err := l.conn.CopyFrom(ctx, rows, sql)
		rows.CloseWithError(err)
		copied <- err
	}()
	readErr := l.script.copyRows(w)
	w.CloseWithError(readErr)
	return cmp.Or(readErr, <-copied)
}
