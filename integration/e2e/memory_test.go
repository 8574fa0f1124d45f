package e2e

import (
	"context"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/harness/cluster"
)

// memory is a node's memory, in bytes.
type memory struct {
	resident int64
	live     int64 // the live heap after a garbage collection; 0 for the witness, which doesn't report it
}

// settled measures a node just after a garbage collection. Otherwise Go waits until the heap has
// doubled, and the result would depend on earlier tests and on how many requests this machine
// manages until then.
func (r *rig) settled(t *testing.T, node string) memory {
	t.Helper()
	live := r.collect(t, node)
	return memory{live: live, resident: r.resident(t, node)}
}

// resident returns the resident memory of the node's process, in bytes.
func (r *rig) resident(t *testing.T, node string) int64 {
	t.Helper()
	return number(t, r.PID(node), "status", "VmRSS:") << 10
}

// collect produces enough garbage in a data node to force a collection, and returns how many bytes
// of the heap are still in use.
func (r *rig) collect(t *testing.T, node string) int64 {
	t.Helper()
	if node == cluster.Witness {
		return 0
	}
	const cycles = 2                                           // one may have started earlier
	ctx, cancel := context.WithTimeout(t.Context(), armWithin) // a busy machine needs a while for ten megabytes
	defer cancel()
	collected := func() (count uint64, live float64) {
		all := seen{r}.metrics(t, node)
		return all["go_gc_duration_seconds"].GetMetric()[0].GetSummary().GetSampleCount(),
			value(t, all, "go_memstats_next_gc_bytes", "") / (1 + value(t, all, "go_gc_gogc_percent", "")/100)
	}
	// The compare fails, so nothing is written, but the node has to read the request.
	never := clientv3.Compare(clientv3.CreateRevision("hardness/never"), "=", -1)
	garbage := clientv3.OpPut("hardness/never", string(make([]byte, 1<<20)))
	for before, _ := collected(); ; {
		for range 10 {
			_, err := r.clients[node].Txn(ctx).If(never).Then(garbage).Commit()
			must(t, err)
		}
		if count, live := collected(); count >= before+cycles {
			return int64(live)
		}
	}
}
