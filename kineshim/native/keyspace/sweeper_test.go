package keyspace

import (
	"fmt"
	"testing"
	"testing/synctest"

	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/mvcc"
)

// garbageOf returns a keyspace with some keys that were changed in turn, and its newest revision.
func garbageOf(keys, changes int) (*Keyspace, int64) {
	k := New(Config{CacheBytes: 1 << 20})
	k.Begin(kinetable.Meta{LastID: 1, Revision: 1, Untouched: true})
	last := int64(1)
	for range changes {
		for i := range keys {
			last++
			k.Index.Append(mvcc.Change{
				Key: fmt.Sprintf("key-%03d", i), ID: last, Mod: last, Create: last, CreateID: last, Version: 1,
			})
		}
	}
	k.Commit(last, last)
	return k, last
}

// After a compaction of a week's changes, a standby has millions of rows to remove from its
// replica.
func TestPromotionDoesNotWaitForPruning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, last := garbageOf(100, 501)
		defer k.Abandon()
		s := NewSweeper(k)
		s.Sweep(last)
		synctest.Wait() // in the first pause
		before := k.Index.Revisions()
		if before <= 100 || before == 50_100 {
			t.Fatalf("%d rows are left in the first pause", before)
		}
		s.Close()
		if left := k.Index.Revisions(); left != before {
			t.Errorf("%d rows were removed after the sweeper was closed", before-left)
		}
		k.Forget(t.Context()) // as an engine does in the background
		if left := k.Index.Revisions(); left != 100 || k.SweptRev.Load() != last {
			t.Errorf("%d rows are left, removed up to revision %d", left, k.SweptRev.Load())
		}
	})
}
