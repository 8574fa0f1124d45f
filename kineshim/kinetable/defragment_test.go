package kinetable

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/jackc/pgx/v5"

	"kineshim/kineshim/kinetable/maintenance"
)

// alone is the Step for a Store on which nothing else deletes rows.
func alone(_ context.Context, transaction func() error) error { return transaction() }

// fragmented writes rows with incompressible values of the sizes, in turn, and deletes all but the
// last of every keepOne. It returns the last ID.
func fragmented(t *testing.T, s *Store, rows, keepOne int, sizes ...int) int64 {
	t.Helper()
	load(t, s)
	random := rand.NewChaCha8([32]byte{})
	batch, dead := make([]Row, rows), []int64(nil)
	for i := range batch {
		id := int64(i) + 2
		batch[i] = Row{ID: id, Revision: id, Key: fmt.Sprint(i), Created: true, Version: 1}
		batch[i].Value = make([]byte, sizes[i%len(sizes)])
		random.Read(batch[i].Value)
		if (i+1)%keepOne != 0 {
			dead = append(dead, id)
		}
	}
	write(t, s, Batch{Rows: batch})
	if err := s.Sweep(t.Context(), dead, 1, 1); err != nil {
		t.Fatal(err)
	}
	return int64(rows) + 1
}

func tableBytes(t *testing.T, admin *pgx.Conn) int64 {
	return one[int64](t, admin, "SELECT pg_total_relation_size('kine')")
}

func contentUpto(t *testing.T, admin *pgx.Conn, id int64) string {
	return one[string](t, admin, fmt.Sprintf(`SELECT string_agg(md5(k::text), '' ORDER BY id) FROM kine k
		WHERE id <= %d AND name <> 'compact_rev_key'`, id))
}

func TestDefragment_ShrinksFilesDuringWrites(t *testing.T) {
	for name, c := range map[string]struct {
		rows, keepOne int
		sizes         []int
	}{
		"small rows":   {30_000, 4, []int{100, 400, 30}},
		"large values": {40, 2, []int{400_000}},
		"mixed":        {2000, 3, []int{200, 3000, 5000, 20_000}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, database := testDatabase(t)
			s, admin := openStore(t, server, database), server.Admin(t, database)
			last := fragmented(t, s, c.rows, c.keepOne, c.sizes...)
			before, content := tableBytes(t, admin), contentUpto(t, admin, last)
			id, peak := last, before
			err := s.Defragment(t.Context(), fullSpeed, func(_ context.Context, transaction func() error) error {
				err := transaction()
				id++ // a compaction updates the compact row, which has to move too
				write(t, s, Batch{Rows: []Row{created(id)}, Compact: id, CompactRevision: id})
				peak = max(peak, tableBytes(t, admin))
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
			after := tableBytes(t, admin)
			t.Logf("%d bytes, then %d, in %d steps", before, after, id-last)
			if want := before/int64(c.keepOne)*9/8 + 2*maintenance.MinGainBytes; after > want {
				t.Errorf("%d bytes are left of %d, want at most %d", after, before, want)
			}
			if peak > before+maintenance.MoveBytes {
				t.Errorf("the table grew from %d to %d bytes", before, peak)
			}
			if contentUpto(t, admin, last) != content {
				t.Error("the rows have changed")
			}
		})
	}
}

func TestDefragment_InterruptedChangesNothing(t *testing.T) {
	t.Parallel()
	server, database := testDatabase(t)
	s, admin := openStore(t, server, database), server.Admin(t, database)
	last := fragmented(t, s, 30, 2, 400_000)
	before, content := tableBytes(t, admin), contentUpto(t, admin, last)
	stop := errors.New("stop")
	err := s.Defragment(t.Context(), fullSpeed, func(_ context.Context, transaction func() error) error {
		return errors.Join(transaction(), stop)
	})
	if !errors.Is(err, stop) || contentUpto(t, admin, last) != content {
		t.Fatalf("the rows have changed, or: %v", err)
	}
	s = reopen(t, s, server, database)
	if err := s.Defragment(t.Context(), fullSpeed, alone); err != nil || tableBytes(t, admin) > before*3/4 {
		t.Errorf("%d bytes are left of %d: %v", tableBytes(t, admin), before, err)
	}
}
