package benchmark

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"kineshim/testkit/wait"
)

// The shape of a Steady load.
const (
	steadyObjects, steadyKinds = 10_000, 50
	minObject, maxObject       = 1 << 10, 20 << 10
	steadyLeases, leaseBytes   = 100, 500
	eventBytes                 = 700
	// Of the writes, these shares renew leases and create events. The rest update objects.
	steadyPerSecond, leaseShare, eventShare = 50, 0.6, 0.3
	// kube-apiserver gives events an hour, and reuses their key lease for a minute.
	eventTTL, leaseReuse = time.Hour + time.Minute, time.Minute
	compactEvery         = 5 * time.Minute
	listPage             = 500
)

// Steady is the load of a small, busy Kubernetes cluster. Each server has an API server beside it,
// which lists and watches everything. Writes go to the first one, and arrive at random times,
// whether or not earlier ones have been answered.
type Steady struct {
	Servers []*Server
	// objects and leases have the keys that aren't being written.
	objects, leases chan *Key
}

func steadyPrefix(kind int) string { return fmt.Sprintf("/registry/kind-%02d/", kind) }

// objectValue returns a value that compresses to a third, as Kubernetes' objects do.
func objectValue(bytes int) []byte {
	const field = "f:metadata f:annotations f:spec f:containers io.k8s "
	value := make([]byte, 0, bytes+2*len(field))
	for len(value) < bytes {
		value = append(append(value, field...), RandomValue(len(field)/2)...)
	}
	return value[:bytes]
}

func anyObject() []byte { return objectValue(minObject + rand.IntN(maxObject-minObject)) }

// Prepare writes the objects, and lists them on each server.
func (s *Steady) Prepare(ctx context.Context) error {
	s.objects, s.leases = make(chan *Key, steadyObjects), make(chan *Key, steadyLeases)
	for i := range steadyLeases {
		s.leases <- &Key{Name: fmt.Sprintf("/registry/leases/kube-system/lease-%03d", i)}
	}
	writing, writeCtx := errgroup.WithContext(ctx)
	writing.SetLimit(connections)
	for _, i := range rand.Perm(steadyObjects) {
		writing.Go(func() error {
			k := &Key{Name: fmt.Sprintf("%sns-%02d/object-%05d", steadyPrefix(i%steadyKinds), i%37, i)}
			defer func() { s.objects <- k }()
			return k.Put(writeCtx, s.Servers[0].KV(i), anyObject())
		})
	}
	if err := writing.Wait(); err != nil {
		return err
	}
	for _, server := range s.Servers {
		for kind := range steadyKinds {
			if _, err := server.KV(kind).Range(ctx, &etcdserverpb.RangeRequest{
				Key: []byte(steadyPrefix(kind)), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(steadyPrefix(kind))), Limit: listPage,
			}); err != nil {
				return err
			}
		}
	}
	return nil
}

// Run measures the latency of the writes.
func (s *Steady) Run(ctx context.Context, window time.Duration) Result {
	r := Result{Window: window}
	var mu sync.Mutex // guards r
	record := func(began time.Time, err error) {
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			r.fail(err)
		} else if !began.IsZero() {
			r.Operations, r.Total = r.Operations+1, r.Total+1
			r.Latencies = append(r.Latencies, Milliseconds(time.Since(began)))
		}
	}
	until, cancel := context.WithCancel(ctx) // with a deadline, a server could close a watch first
	defer cancel()
	time.AfterFunc(window, cancel)
	var running sync.WaitGroup
	background := func(f func(context.Context) error) {
		running.Go(func() {
			if err := f(until); until.Err() == nil {
				record(time.Time{}, err)
			}
		})
	}
	background(s.compact)
	for _, server := range s.Servers {
		prefixes := []string{"/registry/leases/", "/registry/events/"}
		for kind := range steadyKinds {
			prefixes = append(prefixes, steadyPrefix(kind))
		}
		for i, prefix := range prefixes {
			background(func(ctx context.Context) error { return server.follow(ctx, i, prefix) })
		}
	}
	var lease int64
	for n, next, granted := 0, time.Now(), (time.Time{}); wait.For(until, time.Until(next)); n++ {
		next = next.Add(time.Duration(rand.ExpFloat64() / steadyPerSecond * float64(time.Second)))
		if time.Since(granted) > leaseReuse {
			l, err := s.Servers[0].Leases().LeaseGrant(ctx, &etcdserverpb.LeaseGrantRequest{TTL: int64(eventTTL.Seconds())})
			record(time.Time{}, err)
			lease, granted = l.GetID(), time.Now()
		}
		write := s.nextWrite(n, lease)
		running.Go(func() { record(time.Now(), write(ctx)) })
	}
	running.Wait()
	return r
}

func (s *Steady) nextWrite(n int, lease int64) func(context.Context) error {
	kv := s.Servers[0].KV(n)
	update := func(keys chan *Key, value []byte) func(context.Context) error {
		return func(ctx context.Context) error {
			k := <-keys
			defer func() { keys <- k }()
			return k.Put(ctx, kv, value)
		}
	}
	switch dice := rand.Float64(); {
	case dice < leaseShare:
		return update(s.leases, objectValue(leaseBytes))
	case dice < leaseShare+eventShare:
		name := fmt.Sprintf("/registry/events/ns-%02d/object-%05d.%x", n%37, rand.IntN(steadyObjects), n)
		k, value := &Key{Name: name, Lease: lease}, objectValue(eventBytes)
		return func(ctx context.Context) error { return k.Put(ctx, kv, value) }
	}
	return update(s.objects, anyObject())
}

// compact compacts to the revision of the round before, as kube-apiserver does.
func (s *Steady) compact(ctx context.Context) error {
	kv := s.Servers[0].KV(0)
	for {
		now, err := kv.Range(ctx, &etcdserverpb.RangeRequest{Key: []byte("compact_rev_key")})
		if err != nil || !wait.For(ctx, compactEvery) {
			return err
		}
		if _, err := kv.Compact(ctx, &etcdserverpb.CompactionRequest{Revision: now.Header.GetRevision()}); err != nil {
			return err
		}
	}
}

// follow reads a watch with previous values until it fails.
func (s *Server) follow(ctx context.Context, i int, prefix string) error {
	stream, err := etcdserverpb.NewWatchClient(s.conns[i%connections]).Watch(ctx)
	if err == nil {
		err = stream.Send(&etcdserverpb.WatchRequest{RequestUnion: &etcdserverpb.WatchRequest_CreateRequest{
			CreateRequest: &etcdserverpb.WatchCreateRequest{
				Key: []byte(prefix), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(prefix)), PrevKv: true,
			},
		}})
	}
	for err == nil {
		var r *etcdserverpb.WatchResponse
		if r, err = stream.Recv(); r.GetCanceled() {
			err = fmt.Errorf("the watch of %s was canceled: %s", prefix, r.CancelReason)
		}
	}
	return err
}
