package benchmark

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/testkit/wait"
)

const (
	// Watchers is how many watch the same keys, each on a stream of its own, as kube-apiserver's
	// caches do.
	Watchers = 16
	// eventWriters have a key each, so that no compare fails.
	eventWriters = 32
	// watchWithin is the timeout for creating the watches and waiting for the last events,
	// together.
	watchWithin = 10 * time.Second
)

// Events are writes at a fixed rate through one server, and watches of them at another.
type Events struct {
	Writes, Watches *Server
	Prefix          string // of the keys, which no other client writes
	PerSecond       float64
	ValueBytes      int
	Warm, Window    time.Duration
}

// write is an acknowledged write with the time of its response.
type write struct {
	revision int64
	at       time.Time
}

// arrivals are the times at which one watcher saw each revision.
type arrivals struct {
	at    map[int64]time.Time
	twice int // events
}

// Run measures how long after each write's response its event reaches each watcher: 0 if it arrives
// first. Without a Window, it waits until watchers have caught up with earlier writes.
func (e Events) Run(ctx context.Context) (r Result) {
	ctx, cancel := context.WithTimeout(ctx, e.Warm+e.Window+watchWithin)
	defer cancel()
	last := &Key{Name: e.Prefix + "last"}
	if err := last.Put(ctx, e.Writes.KV(0), RandomValue(e.ValueBytes)); err != nil {
		r.fail(err)
		return r
	}
	var streams []etcdserverpb.Watch_WatchClient
	for i := range Watchers {
		stream, err := e.Watches.watch(ctx, i, e.Prefix, last.Revision+1)
		if err != nil {
			r.fail(fmt.Errorf("watch %s: %w", e.Prefix, err))
			return r
		}
		streams = append(streams, stream)
	}
	seen := make([]arrivals, Watchers)
	var receiving sync.WaitGroup
	for i, stream := range streams {
		receiving.Go(func() { seen[i] = receive(stream, last.Name) })
	}
	from := time.Now().Add(e.Warm)
	writes := e.write(ctx, &r)
	if err := last.Put(ctx, e.Writes.KV(0), RandomValue(e.ValueBytes)); err != nil {
		r.fail(err)
	}
	receiving.Wait()
	r.compare(writes, seen, from, from.Add(e.Window))
	return r
}

// watch opens a stream that delivers all events from a revision onward; 0 means from now.
func (s *Server) watch(ctx context.Context, i int, prefix string, from int64) (etcdserverpb.Watch_WatchClient, error) {
	stream, err := etcdserverpb.NewWatchClient(s.conns[i%connections]).Watch(ctx)
	if err != nil {
		return nil, err
	}
	create := &etcdserverpb.WatchRequest_CreateRequest{CreateRequest: &etcdserverpb.WatchCreateRequest{
		Key: []byte(prefix), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(prefix)), StartRevision: from}}
	if err := stream.Send(&etcdserverpb.WatchRequest{RequestUnion: create}); err != nil {
		return nil, err
	}
	answer, err := stream.Recv()
	if err == nil && !answer.Created {
		err = errors.New("it was not created: " + answer.CancelReason)
	}
	return stream, err
}

// receive records events up to that of the last key.
func receive(stream etcdserverpb.Watch_WatchClient, last string) arrivals {
	seen := arrivals{at: map[int64]time.Time{}}
	for {
		answer, err := stream.Recv()
		if err != nil {
			return seen // the missing events are counted
		}
		now := time.Now()
		for _, e := range answer.Events {
			if _, twice := seen.at[e.Kv.ModRevision]; twice {
				seen.twice++
			}
			seen.at[e.Kv.ModRevision] = now
			if string(e.Kv.Key) == last {
				return seen
			}
		}
	}
}

// write writes at the fixed rate until the window ends.
func (e Events) write(ctx context.Context, r *Result) []write {
	var mu sync.Mutex // guards r and writes
	var writes []write
	wait.AtRate(ctx, e.PerSecond, e.Warm+e.Window, eventWriters, func(i int, due <-chan struct{}) {
		k, kv := Key{Name: fmt.Sprintf("%swriter-%02d", e.Prefix, i)}, e.Writes.KV(i)
		for range due {
			err := k.Put(ctx, kv, RandomValue(e.ValueBytes))
			now := time.Now()
			mu.Lock()
			if err != nil {
				r.fail(err)
			} else {
				writes = append(writes, write{k.Revision, now})
			}
			mu.Unlock()
		}
	})
	return writes
}

// compare times the events of all writes that were acknowledged in the window. Events that are
// duplicated or missing are errors.
func (r *Result) compare(writes []write, seen []arrivals, from, to time.Time) {
	r.Window, r.Total = to.Sub(from), float64(len(writes))
	for _, w := range writes {
		if w.at.Before(from) || w.at.After(to) {
			continue
		}
		r.Operations++
		for _, watcher := range seen {
			if at, ok := watcher.at[w.revision]; ok {
				r.Latencies = append(r.Latencies, Milliseconds(max(0, at.Sub(w.at))))
			} else {
				r.fail(fmt.Errorf("revision %d never reached a watcher", w.revision))
			}
		}
	}
	for _, watcher := range seen {
		for range watcher.twice {
			r.fail(errors.New("a watcher received an event twice"))
		}
	}
}
