package native

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
	"time"

	"kineshim/kineshim/native/quota"
)

// liveHeap returns what the last garbage collection has found.
func liveHeap() int64 {
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	return int64(sample[0].Value.Uint64())
}

func TestMemory_DeleteCostCoversHeap(t *testing.T) {
	l := openLimited(t, largeMemory)
	must(t, l.growTo(2<<20))
	l.restartWith(largeMemory) // with an empty cache, which could otherwise shrink meanwhile

	defer debug.SetGCPercent(debug.SetGCPercent(10))
	runtime.GC()
	before, peak := liveHeap(), int64(0)
	deleted := make(chan error)
	go func() { deleted <- l.deleteRange(0, l.created) }()

	for running := true; running; peak = max(peak, liveHeap()) {
		select {
		case err := <-deleted:
			must(t, err)
			running = false
		case <-time.After(time.Millisecond):
		}
	}

	perKey, want := (peak-before)/int64(l.created), quota.DeleteCost(string(objectKey(0)))
	if perKey > want || perKey < want/4 {
		t.Errorf("the deletion took %d bytes of heap for each key; want most of DeleteCost, %d", perKey, want)
	}
}
