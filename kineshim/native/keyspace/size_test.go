package keyspace

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"

	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/mvcc"
	"kineshim/testkit/testenv"
)

// shape describes the keys and the history of a workload.
type shape struct {
	keyBytes  int
	isOrdered bool
	// keysPerLease is 0 without leases.
	keysPerLease int
	// updates is the average for each key. They go to the first hotKeys.
	updates, hotKeys int
	rowsPerRevision  int
	deletedPercent   int
}

func randomShape(r *rand.Rand) shape {
	pick := func(choices ...int) int { return choices[r.IntN(len(choices))] }
	return shape{
		keyBytes: 10 + r.IntN(pick(30, 100, 300, 3000)), isOrdered: r.IntN(2) == 0, keysPerLease: pick(0, 0, 1, 5, 1000),
		updates: pick(0, 1, 3, 10), hotKeys: pick(1, 100, shapeKeys), rowsPerRevision: pick(1, 1, 2, 100),
		deletedPercent: pick(0, 30, 90, 100),
	}
}

const shapeKeys = 20_000

// workload changes a keyspace as the sequencer does, without values.
type workload struct {
	shape
	k    *Keyspace
	rows int64
}

// key returns a new string each time, as a request does.
func (w *workload) key(n int) string {
	order := uint32(n)
	if !w.isOrdered {
		order *= 2654435761 // a permutation
	}
	return strings.Repeat("k", w.keyBytes-10) + fmt.Sprintf("%010d", order)
}

func (w *workload) write(n int, deleted bool) {
	w.rows++
	c := mvcc.Change{Deleted: deleted}
	c.Key, c.ID, c.Mod = w.key(n), w.rows+1, 2+w.rows/int64(w.rowsPerRevision)

	if w.keysPerLease > 0 {
		lease := int64(1 + n/w.keysPerLease)
		if deleted {
			w.k.Leases.Detach(lease, c.Key)
		} else {
			_, _ = w.k.Leases.Grant(lease, 3600) // it may exist
			w.k.Leases.Attach(lease, c.Key)
			c.Lease = lease
		}
	}
	w.k.Index.Append(c)
}

func (w *workload) compact() {
	revision := w.k.Index.HeadRevision() + 1
	w.k.Index.Advance(w.rows+2, revision)
	for some := range w.k.Index.Garbage(revision) {
		var dead []mvcc.Dead
		for _, o := range some {
			dead = append(dead, o.Dead)
		}
		w.k.Prune(dead)
	}
	w.k.Index.Compacted(revision)
}

func liveHeap() int64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestKeyspace_SizeMatchesHeap(t *testing.T) {
	for seed := range testenv.Seeds(20) {
		r := rand.New(rand.NewPCG(seed, 0))
		w := &workload{shape: randomShape(r), k: New(Config{})}
		w.k.Begin(kinetable.Meta{LastID: 1, Revision: 1, Untouched: true})
		before := liveHeap()

		// The log of recent creations and deletions has a limit of its own, and isn't part of the estimate.
		compare := func(step string, logged int) {
			const loggedBytes, noiseBytes = 32, 200 << 10
			heap, estimate := liveHeap()-before-int64(logged)*loggedBytes, w.k.Size().Total()
			if estimate < heap*80/100-noiseBytes || estimate > heap*120/100+noiseBytes {
				t.Errorf("seed %d, %+v, after %s: Size() = %d; the heap has %d", seed, w.shape, step, estimate, heap)
			}
		}

		for n := range shapeKeys {
			w.write(n, false)
		}
		compare("creations", shapeKeys)

		for range w.updates * shapeKeys {
			w.write(r.IntN(w.hotKeys), false)
		}
		compare("updates", shapeKeys)

		deleted := r.Perm(shapeKeys)[:shapeKeys*w.deletedPercent/100]
		for _, n := range deleted {
			w.write(n, true)
		}
		compare("deletions", shapeKeys+len(deleted))

		w.compact()
		compare("a compaction", 0)
		w.k.Abandon()
	}
}
