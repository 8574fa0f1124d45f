package memory

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"

	"kineshim/internal/timers"
)

const (
	tuneEvery = 2 * time.Second
	// busyBytes of allocations in that time are a burst.
	busyBytes = 16 << 20
	// pacedBusyBytes applies instead while paced work runs.
	pacedBusyBytes = 8 * busyBytes
	// quietRounds without a burst end one.
	quietRounds = 5
	// The heap may grow by these percentages between two collections. A collection costs the same
	// each time, so frequent ones are only expensive in a burst.
	busyPercent, quietPercent = 100, 30
	// quietGrowthBytes is allowed anyway, up to busyPercent. With 30% of a small heap, an idle server
	// would collect every second or two.
	quietGrowthBytes = 8 << 20
	// runtimeBytes is about what the runtime needs besides the heap.
	runtimeBytes = 32 << 20
)

// paced counts the unfinished calls of Paced. It is global because the collector is.
var paced atomic.Int32

// Paced declares work that nobody waits for, until done is called. Its garbage isn't a burst, so
// it costs collections instead of memory in proportion to the keys.
func Paced() (done func()) {
	paced.Add(1)
	return func() { paced.Add(-1) }
}

// TuneHeap trades memory for speed only during bursts, and gives it back afterwards. It returns
// when ctx is done. GOGC and GOMEMLIMIT in the environment keep their meaning.
func TuneHeap(ctx context.Context, limit int64) {
	samples := []metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"},
	}
	t := tuner{limit: limit}
	for before := (setting{}); ; {
		metrics.Read(samples)
		next := t.next(int64(samples[0].Value.Uint64()), int64(samples[1].Value.Uint64()+samples[2].Value.Uint64()))
		if next.limit != before.limit && os.Getenv("GOMEMLIMIT") == "" {
			debug.SetMemoryLimit(next.limit)
		}
		if next.percent != before.percent && os.Getenv("GOGC") == "" {
			debug.SetGCPercent(next.percent)
		}
		if t.quiet == quietRounds && os.Getenv("GOGC") == "" { // a burst has just ended
			debug.FreeOSMemory()
		}
		if before = next; !timers.Sleep(ctx, timers.Align(tuneEvery)) {
			return
		}
	}
}

type setting struct {
	percent int
	limit   int64
}

// tuner has the decisions of TuneHeap.
type tuner struct {
	limit     int64
	allocated int64
	quiet     int
}

func (t *tuner) next(allocated, live int64) setting {
	burst := int64(busyBytes)
	if paced.Load() > 0 {
		burst = pacedBusyBytes
	}
	if t.quiet++; allocated-t.allocated > burst {
		t.quiet = 0
	}
	t.allocated = allocated
	// The keys must be in memory, whatever the limit. Too close to it, Go would collect continuously.
	s := setting{percent: busyPercent, limit: max(t.limit, live+live*quietPercent/100+runtimeBytes)}
	if t.quiet >= quietRounds {
		s.percent = int(min(busyPercent, max(quietPercent, 100*quietGrowthBytes/max(live, 1))))
	}
	return s
}
