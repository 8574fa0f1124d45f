package mvcc

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

// countedSize returns Index.records by visiting every key.
func countedSize(x *Index) (size Size) {
	for l := x.tree.leafFor(""); l != nil; l = l.next {
		for i, key := range l.keys {
			size.add(key, &l.recs[i])
		}
	}
	return size
}

// A size that drifted would eventually refuse all keys, or none.
func TestIndex_SizeDoesNotDrift(t *testing.T) {
	for seed := range uint64(10) {
		r := rand.New(rand.NewPCG(seed, 0))
		x := New()
		x.Advance(1, 1)

		for range 200 {
			committed := x.HeadID()
			var keys []string
			for range r.IntN(20) {
				n, id := r.IntN(100), x.HeadID()+1
				key := fmt.Sprint(n, strings.Repeat("k", n))
				x.Append(Change{Key: key, ID: id, Mod: id, Lease: r.Int64N(2), Deleted: r.IntN(3) == 0})
				keys = append(keys, key)
			}

			switch r.IntN(4) {
			case 0:
				x.Rollback(committed, committed, keys)
			case 1:
				for some := range x.Garbage(committed) {
					for _, o := range some {
						x.Prune([]Dead{o.Dead})
					}
				}
			}
			if want := countedSize(x); x.records != want {
				t.Fatalf("seed %d: the running size is %+v; want %+v", seed, x.records, want)
			}
		}
	}
}
