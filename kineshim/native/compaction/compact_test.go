package compaction

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"kineshim/kineshim/mvcc"
)

// However many rows a compaction makes garbage, only a limited number is in memory at a time, and
// they are deleted in the order in which they became garbage.
func TestFirstOutdated_LimitsRowsInMemory(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	const atOnce = 50
	index, id, live := mvcc.New(), int64(0), map[string]bool{}
	for revision := int64(1); revision <= 3000; revision++ {
		for range 1 + r.IntN(3) {
			id++
			c := mvcc.Change{Key: fmt.Sprintf("%02d", r.IntN(99)), ID: id, Mod: revision}
			if c.Deleted = live[c.Key] && r.IntN(3) == 0; !c.Deleted {
				c.Create, c.CreateID, c.Version = revision, id, 1
			}
			live[c.Key] = !c.Deleted
			index.Append(c)
		}
	}
	const at = 2990
	var want []mvcc.Outdated
	for some := range index.Garbage(at) {
		want = append(want, some...)
	}
	slices.SortFunc(want, func(a, b mvcc.Outdated) int {
		return cmp.Or(cmp.Compare(a.SinceID, b.SinceID), cmp.Compare(a.ID, b.ID))
	})
	var got []mvcc.Outdated
	for more := true; more; {
		var some []mvcc.Outdated
		var err error
		if some, more, err = firstOutdated(context.Background(), index, at, atOnce); err != nil {
			t.Fatal(err)
		}
		if len(some) == 0 || len(some) > atOnce+10 {
			t.Fatalf("%d rows at a time", len(some))
		}
		var dead []mvcc.Dead
		for _, o := range some {
			dead = append(dead, o.Dead)
		}
		index.Prune(dead)
		got = append(got, some...)
	}
	if !slices.Equal(got, want) {
		t.Errorf("%d rows, in another order than all %d at once", len(got), len(want))
	}
}
