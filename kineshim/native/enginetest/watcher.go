package enginetest

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"kineshim/testkit/testenv"
)

// Watcher collects the events of one watch of everything.
type Watcher struct {
	grpc.ServerStream
	ctx context.Context

	from  int64 // 0 is the beginning
	asked bool
	mu    sync.Mutex
	seen  []string
	last  int64
	bad   string
}

// StartWatcher runs serve on a new stream that watches all keys from a revision, until the test is
// over. Revision 0 is the beginning.
func StartWatcher(t *testing.T, serve func(pb.Watch_WatchServer) error, from int64) *Watcher {
	w := &Watcher{ctx: t.Context(), from: from}
	go func() {
		if err := serve(w); err != nil && t.Context().Err() == nil {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.bad = cmp.Or(w.bad, "the stream was closed: "+err.Error())
		}
	}()
	return w
}

// Seen returns the events so far.
func (w *Watcher) Seen() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.seen
}

func (w *Watcher) Context() context.Context { return w.ctx }

func (w *Watcher) Recv() (*pb.WatchRequest, error) {
	if !w.asked {
		w.asked = true
		return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{
			Key: []byte{0}, RangeEnd: []byte{0}, StartRevision: max(w.from, 2), PrevKv: true,
		}}}, nil
	}
	<-w.ctx.Done()
	return nil, w.ctx.Err()
}

func (w *Watcher) Send(r *pb.WatchResponse) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if r.Canceled {
		w.bad = fmt.Sprintf("cancelled at %d: %s", r.CompactRevision, r.CancelReason)
	}
	for _, e := range r.Events {
		if e.Kv.ModRevision < w.last {
			w.bad = fmt.Sprintf("revision %d after %d", e.Kv.ModRevision, w.last)
		}
		w.last = e.Kv.ModRevision
		w.seen = append(w.seen, fmt.Sprintf("%v %s@%d v%d c%d l%d %x prev %v",
			e.Type, e.Kv.Key, e.Kv.ModRevision, e.Kv.Version,
			e.Kv.CreateRevision, e.Kv.Lease, e.Kv.Value, e.PrevKv))
	}
	return nil
}

// AwaitCanceled waits until the watch is canceled because of a compaction.
func (w *Watcher) AwaitCanceled(t *testing.T, compacted int64) {
	t.Helper()
	for end := time.Now().Add(20 * time.Second); ; time.Sleep(2 * time.Millisecond) {
		w.mu.Lock()
		bad := w.bad
		w.mu.Unlock()
		switch {
		case strings.HasPrefix(bad, fmt.Sprintf("cancelled at %d:", compacted)):
			return
		case bad != "" || time.Now().After(end):
			t.Fatalf("the watch from %d was not cancelled at %d: %q", w.from, compacted, bad)
		}
	}
}

// Await waits for the events up to a revision, and returns all so far.
func (w *Watcher) Await(t *testing.T, revision int64) (seen []string) {
	t.Helper()
	testenv.Eventually(t, fmt.Sprintf("the watch reaches revision %d", revision), func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.bad != "" {
			t.Fatal(w.bad)
		}
		if seen = w.seen; w.last < revision {
			return fmt.Errorf("it is at revision %d", w.last)
		}
		return nil
	})
	return seen
}
