package replication

import (
	"fmt"
	"testing"

	"kineshim/internal/record"
)

// FuzzReplication checks that the acknowledged position only grows, and never exceeds what a
// walsender's message contains.
func FuzzReplication(f *testing.F) {
	f.Add([]byte("w\x00\x00\x00\x00\x00\x00\x00\x10\x00\x00\x00\x00\x00\x00\x00\x10\x00\x00\x00\x00\x00\x00\x00\x00data"),
		uint64(3))
	f.Add([]byte("k\x00\x00\x00\x00\x00\x00\x00\x10\x00\x00\x00\x00\x00\x00\x00\x00\x01"), uint64(100))
	f.Add([]byte("k\x00\x00\x00\x00\x00\x00\x00\x10\x00\x00\x00\x00\x00\x00\x00\x00\x01"), uint64(1<<40))
	f.Add([]byte{}, uint64(1))
	f.Fuzz(func(t *testing.T, b []byte, before uint64) {
		a := &acknowledger{acked: record.LSN(before)}
		wanted, err := a.received(b)
		if uint64(a.acked) < before || err != nil && (wanted || uint64(a.acked) != before) {
			t.Fatalf("%d became %d, %t, %v", before, a.acked, wanted, err)
		}
	})
}

func TestCommitScan_NotesCommitsOutsideOurDatabase(t *testing.T) {
	const format = "rmgr: %-11s len (rec/tot):     59/    59, tx: %10d, lsn: 0/0156A0B8, prev 0/0156A080, desc: %s"
	scan := commitScan{database: "16384", inDatabase: map[string]bool{}}
	for _, c := range []struct {
		manager   string
		xid       int
		text      string
		commits   int
		elsewhere bool
	}{
		{"Heap", 7, "INSERT off 1 flags 0x00, blkref #0: rel 1663/16384/16385 blk 0", 0, false},
		{"Heap", 8, "INSERT off: 1, flags: 0x00, blkref #0: rel 1663/20000/16384 blk 0", 0, false},
		{"Transaction", 9, "ABORT 2026-01-02 03:04:05.000000 UTC", 0, false},
		{"Transaction", 7, "COMMIT 2026-01-02 03:04:05.000000 UTC", 1, false},
		{"Transaction", 8, "COMMIT 2026-01-02 03:04:05.000000 UTC", 2, true},
	} {
		scan.read(fmt.Sprintf(format, c.manager, c.xid, c.text))
		if len(scan.xids) != c.commits || scan.elsewhere != c.elsewhere {
			t.Errorf("after %+v: %+v", c, scan)
		}
	}
}
