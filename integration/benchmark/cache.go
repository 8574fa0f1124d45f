package benchmark

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/testkit/wait"
)

// From k8s.io/apiserver/pkg/storage/cacher.
const (
	// progressPeriod is the minimum time between two progress requests of a cache.
	progressPeriod = 100 * time.Millisecond
	// freshTimeout is how long a GET waits for the cache.
	freshTimeout = 3 * time.Second
)

var errStale = errors.New("the watch didn't reach the store's revision in time")

// Cache sends the requests of kube-apiserver's watch cache for one kind of object. Only one
// goroutine may use it.
type Cache struct {
	prefix  string
	kv      etcdserverpb.KVClient
	stream  etcdserverpb.Watch_WatchClient
	cancel  context.CancelFunc
	reached int64
	askedAt time.Time

	// progress has the revisions of progress notifications. It is closed after broken is set.
	progress chan int64
	broken   error
}

// Cache watches a kind of object that is never written, so only progress notifications advance it.
func (s *Server) Cache(ctx context.Context, worker int) (*Cache, error) {
	ctx, cancel := context.WithCancel(ctx)
	prefix := fmt.Sprintf("/registry/cached-%02d/", worker)
	stream, err := s.watch(ctx, worker, prefix, 0)
	if err != nil {
		cancel()
		return nil, fmt.Errorf("watch %s: %w", prefix, err)
	}

	c := &Cache{prefix: prefix, kv: s.KV(worker), stream: stream, cancel: cancel, progress: make(chan int64)}
	go c.receive()
	return c, nil
}

func (c *Cache) receive() {
	defer close(c.progress)
	for {
		response, err := c.stream.Recv()
		if err == nil && response.Canceled {
			err = errors.New("the watch was canceled: " + response.CancelReason)
		}
		if err != nil {
			c.broken = err
			return
		}
		c.progress <- response.Header.GetRevision()
	}
}

// Close closes the watch, and waits for its receiver.
func (c *Cache) Close() {
	c.cancel()
	for range c.progress {
	}
}

// Get is a plain GET since Kubernetes 1.38: it reads the store's revision, and waits until the watch
// has reached it. Where Kubernetes would give up on the cache, Get fails.
func (c *Cache) Get(ctx context.Context) error {
	current, err := c.kv.Range(ctx, &etcdserverpb.RangeRequest{Key: []byte(c.prefix), Limit: 1})
	if err != nil {
		return err
	}

	request := &etcdserverpb.WatchRequest{RequestUnion: &etcdserverpb.WatchRequest_ProgressRequest{
		ProgressRequest: &etcdserverpb.WatchProgressRequest{}}}
	timeout := time.After(freshTimeout)
	for c.reached < current.Header.GetRevision() {
		select {
		case revision, open := <-c.progress:
			if !open {
				return c.broken
			}
			c.reached = revision
		case <-time.After(time.Until(c.askedAt.Add(progressPeriod))):
			c.askedAt = time.Now()
			if err := c.stream.Send(request); err != nil {
				return err
			}
		case <-timeout:
			return errStale
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// CachedGets are workers with a Cache each. Before each GET, a worker writes another kind of object,
// so that its cache is behind. It then pauses for a progressPeriod: otherwise every GET would take
// that long with any store. So only the latencies are meaningful.
type CachedGets struct {
	Writes, Reads       *Server
	Workers, ValueBytes int
	Warm, Window        time.Duration
}

// Run measures the GETs.
func (g CachedGets) Run(ctx context.Context) Result {
	ctx, cancel := context.WithTimeout(ctx, g.Warm+g.Window+watchWithin)
	defer cancel()
	from := time.Now().Add(g.Warm)
	to := from.Add(g.Window)

	var workers []*Worker
	var running sync.WaitGroup
	for i := range g.Workers {
		w := &Worker{Index: i, KV: g.Writes.KV(i)}
		workers = append(workers, w)
		running.Go(func() {
			if err := g.work(ctx, w, to); err != nil {
				w.failed.fail(err)
			}
			w.operations = w.parts
		})
	}
	running.Wait()
	return measure(workers, from, to)
}

func (g CachedGets) work(ctx context.Context, w *Worker, until time.Time) error {
	cache, err := g.Reads.Cache(ctx, w.Index)
	if err != nil {
		return err
	}
	defer cache.Close()

	other := Key{Name: fmt.Sprintf("/registry/uncached/%02d", w.Index)}
	for time.Now().Before(until) {
		if err := other.Put(ctx, w.KV, RandomValue(g.ValueBytes)); err != nil {
			return err
		}

		begun := time.Now()
		if err := cache.Get(ctx); err != nil {
			return err
		}
		w.Count(begun, 1)
		wait.For(ctx, progressPeriod)
	}
	return nil
}
