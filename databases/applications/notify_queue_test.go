package applications

import (
	"math/rand/v2"
	"testing"

	"kineshim/postgres/pgproxy"
	"kineshim/postgres/pgshared"
)

// Besides the one that is stuck or slow, there are sessions that look like it in one way or another.
func TestNotifyQueue_BlamesOnlyTheHolder(t *testing.T) {
	const holder, healthy, late, former, notListening = 1, 2, 3, 4, 5
	listeners := map[int]pgproxy.Listening{
		holder: pgproxy.IsListening, healthy: pgproxy.IsListening, late: pgproxy.IsListening,
		former: pgproxy.MaybeListening,
	}

	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		var q notifyQueue
		var usage pgshared.Usage
		for step := range 60 {
			usage.QueueBytes += random.Int64N(8 << 20)
			usage.Busy = []int{former, notListening}
			if step == 59 || random.IntN(20) > 0 {
				usage.Busy = append(usage.Busy, holder)
			}
			if random.IntN(4) == 0 {
				usage.Busy = append(usage.Busy, healthy)
			}
			if step > 40 {
				usage.Busy = append(usage.Busy, late)
			}
			q.note(usage, listeners)
		}

		if pid, found := q.holder(usage.Busy, listeners); !found || pid != holder {
			t.Errorf("seed %d: holder() = %d, %t", seed, pid, found)
		}
	}
}

func TestNotifyQueue_SparesListenerOfOneLargeTransaction(t *testing.T) {
	listeners, busy := map[int]pgproxy.Listening{1: pgproxy.IsListening}, []int{1}
	var q notifyQueue
	q.note(pgshared.Usage{QueueBytes: 400 << 20}, listeners)
	q.note(pgshared.Usage{QueueBytes: 500 << 20, Busy: busy}, listeners)
	q.note(pgshared.Usage{QueueBytes: 501 << 20, Busy: busy}, listeners)
	if _, found := q.holder(busy, listeners); found {
		t.Error("the listener is blamed")
	}
}
