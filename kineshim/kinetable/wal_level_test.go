package kinetable

import (
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"

	"kineshim/testkit/pgtest"
)

// BenchmarkWALLevel measures the cost of WAL that can be decoded, which an upgrade to another major
// version needs: updates of 500 keys, as Kubernetes writes them.
func BenchmarkWALLevel(b *testing.B) {
	for _, level := range []string{"replica", "logical"} {
		server := pgtest.New(b, "fsync=on", "wal_level="+level)
		for _, size := range []int{1, 20} {
			b.Run(fmt.Sprintf("%s/rows=%d", level, size), func(b *testing.B) {
				name := fmt.Sprintf("b%d_%d", size, b.N)
				_ = server.CreateDatabase(name) // it may be there
				s := openStore(b, server, name)
				defer s.Close()
				_, meta := load(b, s)
				conn, err := pgx.Connect(b.Context(), server.DSN(name))
				if err != nil {
					b.Fatal(err)
				}
				defer conn.Close(b.Context())
				written := func() (bytes int64) {
					if err := conn.QueryRow(b.Context(),
						"SELECT pg_wal_lsn_diff(pg_current_wal_insert_lsn(), '0/0')::bigint").Scan(&bytes); err != nil {
						b.Fatal(err)
					}
					return bytes
				}
				id, value := meta.LastID, make([]byte, 1000)
				before := written()
				for b.Loop() {
					rows := make([]Row, size)
					for i := range rows {
						id++
						rows[i] = Row{ID: id, Revision: id, Key: fmt.Sprintf("/registry/pods/default/some-pod-with-a-name-%012d", id%500),
							CreateID: 1, CreateRevision: 1, PrevID: max(1, id-500),
							Version: 2, Value: value, OldValue: value}
					}
					write(b, s, Batch{Rows: rows})
				}
				n := float64(size * b.N)
				b.ReportMetric(float64(written()-before)/n, "WAL-B/row")
				b.ReportMetric(n/b.Elapsed().Seconds(), "rows/s")
			})
		}
	}
}
