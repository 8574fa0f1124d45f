package pgserver_test

import (
	"os"
	"path/filepath"
	"testing"

	"kineshim/internal/record"
	"kineshim/postgres/datadir"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/timelines"
)

// A former primary is stopped at various points while it receives the new timeline's first WAL file.
func TestStart_AfterInterruptedSwitchOfTimeline(t *testing.T) {
	const segment, page, timeline = datadir.WALSegmentMB << 20, 8 << 10, 3
	ctx := Context(t)
	a, b := Pair(t, ctx)

	a.SQL(ctx, `SELECT pg_switch_wal()`)
	a.SQL(ctx, `CREATE TABLE numbers AS SELECT generate_series(1, 3000)`)
	a.SQL(ctx, `CHECKPOINT`)
	a.SQL(ctx, `INSERT INTO numbers TABLE numbers`)
	Check(t, "stop", a.StopImmediate(ctx))
	Check(t, "start", a.Start(ctx, nil))

	end, err := record.ParseLSN(a.Value(ctx, `SELECT pg_last_wal_replay_lsn()`))
	Check(t, "the end of WAL", err)
	a.SQL(ctx, `SELECT pg_create_physical_replication_slot('kineshim_standby', true) `+
		`WHERE NOT EXISTS (SELECT FROM pg_replication_slots)`)
	b.AwaitReplayed(ctx, end)
	b.MakePrimary(ctx, 2)

	name := timelines.WALName(timeline, end, segment)
	wal, err := os.ReadFile(filepath.Join(b.Dir.WALDir(), name))
	Check(t, "read the WAL", err)
	history := ReadAll(t, b.History.HistoryPath(timeline))

	lastPage := int(end%segment) / page
	for _, pages := range []int{lastPage, lastPage / 2, 1, 0, lastPage + 1} {
		t.Logf("it has received %d pages, and the switch is on page %d", pages, lastPage+1)
		Check(t, "stop", a.StopFast(ctx))

		path := filepath.Join(a.Dir.WALDir(), name)
		Check(t, "write the history", a.Dir.WriteDurably(a.History.HistoryPath(timeline), []byte(history)))
		Check(t, "write the WAL", a.Dir.WriteDurably(path, wal[:pages*page]))
		Check(t, "fill it with zeros", os.Truncate(path, segment))

		Check(t, "start", a.Start(ctx, nil))
		a.AwaitReplayed(ctx, end)
		if got := a.Value(ctx, `SELECT count(*) FROM numbers`); got != "6000" {
			t.Fatalf("%s rows, want 6000", got)
		}
	}

	Check(t, "follow", a.Follow(ctx))
	a.AwaitStreaming(ctx)
}
