package native

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/kineshim/engine"
	"kineshim/testkit/pgtest"
)

// A row of a stale page has deleted TOAST chunks, and may be older than the table's relfrozenxid.
// The first makes DELETE fail, and the second VACUUM.
func TestCompact_DeletesRowsOfAStalePage(t *testing.T) {
	t.Parallel()
	pg := pgtest.New(t)

	// On a full disk, a defragmentation waits for the deletion.
	for name, freeBytes := range map[string]int64{"roomy": 50 << 30, "full": 1 << 20} {
		t.Run(name, func(t *testing.T) {
			d := openDelayed(t, pg, name)
			d.addStaleRow(pg.Admin(t, name))
			d.leave(freeBytes)

			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err := d.Compact(ctx, new(engine.Call), &pb.CompactionRequest{Revision: d.Keys.Committed(), Physical: true})
			must(t, err)

			if n := d.query(`SELECT count(*) FROM kine WHERE name = 'stale'`); n != 1 {
				t.Errorf("the key has %d rows, want 1", n)
			}
			_, err = d.sql.Exec(ctx, "VACUUM kine")
			must(t, err)
		})
	}
}

// addStaleRow gives the key "stale" a replaced row like that of a stale page.
func (d *delayed) addStaleRow(admin *pgx.Conn) {
	ctx := d.t.Context()
	exec := func(sql string) {
		_, err := admin.Exec(ctx, sql)
		must(d.t, err)
	}
	exec("VACUUM FREEZE kine")

	incompressible := make([]byte, 5000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(incompressible) // never fails
	d.put("stale", string(incompressible), 0)
	exec(`UPDATE pg_class SET relfrozenxid = pg_current_xact_id()::xid WHERE oid = 'kine'::regclass`)

	const toastSQL = `SELECT reltoastrelid::regclass::text FROM pg_class WHERE oid = 'kine'::regclass`
	var toast string
	var value int64
	must(d.t, admin.QueryRow(ctx, toastSQL).Scan(&toast))
	must(d.t, admin.QueryRow(ctx, "SELECT DISTINCT chunk_id::bigint FROM "+toast).Scan(&value))

	d.put("stale", "small", 0)

	// Not even a superuser may change a TOAST table, so it is an ordinary one during this transaction.
	exec(fmt.Sprintf(`UPDATE pg_class SET relkind = 'r' WHERE oid = '%[1]s'::regclass;
		DELETE FROM %[1]s WHERE chunk_id = %[2]d;
		UPDATE pg_class SET relkind = 't' WHERE oid = '%[1]s'::regclass`, toast, value))
}
