package maintenance

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"

	"kineshim/kineshim/kinetable/schema"
)

// formerStorage are the values that releases up to 0.4.0 have set. Between two of our vacuums, they
// start runs of autovacuum that free nothing, and rewrite every new page to set its hint bits.
var formerStorage = []string{"autovacuum_vacuum_insert_threshold=50000", "autovacuum_analyze_threshold=100000"}

// formerStorageSQL returns the options that have a former value, with their prefix for ALTER TABLE.
const formerStorageSQL = `SELECT CASE c.relkind WHEN 't' THEN 'toast.' ELSE '' END, split_part(option, '=', 1)
	FROM pg_class k, pg_class c, unnest(c.reloptions) AS option
	WHERE k.oid = 'kine'::regclass AND c.oid IN (k.oid, k.reltoastrelid) AND option = ANY ($1::text[])`

// Vacuum runs a VACUUM or an ANALYZE at a suitable pace, in another session.
type Vacuum func(ctx context.Context, statement string) error

// UpdateStorage replaces formerStorage. A takeover doesn't, because it would have to wait for
// autovacuum's lock.
func UpdateStorage(ctx context.Context, conn *pgx.Conn) error {
	var prefix, name string
	var changes []string
	rows, _ := conn.Query(ctx, formerStorageSQL, formerStorage) // ForEachRow returns the error
	_, err := pgx.ForEachRow(rows, []any{&prefix, &name}, func() error {
		for _, o := range schema.Storage {
			if o.Name == name {
				changes = append(changes, prefix+name+" = "+o.Value)
			}
		}
		return nil
	})
	if err != nil || len(changes) == 0 {
		return err
	}
	_, err = conn.Exec(ctx, "ALTER TABLE kine SET ("+strings.Join(changes, ", ")+")")
	return err
}
