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

	"kineshim/kineshim/native/compaction"
	"kineshim/testkit/wait"
)

// What all Steady loads share.
const (
	steadyKinds              = 50
	minObject, maxObject     = 1 << 10, 20 << 10
	steadyLeases, leaseBytes = 100, 500
	eventBytes               = 700
	// kube-apiserver gives events an hour, and reuses their key lease for a minute.
	eventTTL, leaseReuse = time.Hour + time.Minute, time.Minute
	CompactEvery         = 5 * time.Minute
	// DeleteEvery is how often kineshim deletes compacted rows.
	DeleteEvery = compaction.DefaultBatch * CompactEvery
	listPage    = 500
)

// Steady is the load of a Kubernetes cluster. Each server has an API server beside it,
// which lists and watches everything. Writes go to the first one, and arrive at random times,
// whether or not earlier ones have been answered.
type Steady struct {
	Shape
	Servers []*Server
	// objects and leases have the keys that aren't being written.
	objects, leases chan *Key
	writes          int
	// agedLeases are the key leases that Age has left, oldest first.
	agedLeases []int64
	// compactTo is the revision for the next compaction; 0 before the first round.
	compactTo int64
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
	s.objects, s.leases = make(chan *Key, s.Objects), make(chan *Key, steadyLeases)
	for i := range steadyLeases {
		s.leases <- &Key{Name: fmt.Sprintf("/registry/leases/kube-system/lease-%03d", i)}
	}
	writing, writeCtx := errgroup.WithContext(ctx)
	writing.SetLimit(connections)
	for _, i := range rand.Perm(s.Objects / s.Scale) {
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
	background(func(ctx context.Context) error {
		return Repeat(ctx, s.Period(CompactEvery), func() error { return s.compactOnce(ctx, false) })
	})
	background(func(ctx context.Context) error {
		return Repeat(ctx, s.Period(leaseReuse), func() error { return s.expireAged(ctx) })
	})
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
	for next, granted := time.Now(), (time.Time{}); wait.For(until, time.Until(next)); {
		next = next.Add(time.Duration(rand.ExpFloat64() / s.PerSecond * float64(time.Second)))
		if time.Since(granted) > s.Period(leaseReuse) {
			ttl := int64(s.Period(eventTTL).Seconds())
			l, err := s.Servers[0].Leases().LeaseGrant(ctx, &etcdserverpb.LeaseGrantRequest{TTL: ttl})
			record(time.Time{}, err)
			lease, granted = l.GetID(), time.Now()
		}
		write := s.nextWrite(lease)
		running.Go(func() { record(time.Now(), write(ctx)) })
	}
	running.Wait()
	return r
}

func (s *Steady) nextWrite(lease int64) func(context.Context) error {
	s.writes++
	n := s.writes
	kv := s.Servers[0].KV(n)
	update := func(keys chan *Key, value []byte) func(context.Context) error {
		return func(ctx context.Context) error {
			k := <-keys
			defer func() { keys <- k }()
			return k.Put(ctx, kv, value)
		}
	}
	switch dice := rand.Float64(); {
	case dice < s.LeaseShare:
		return update(s.leases, objectValue(leaseBytes))
	case dice < s.LeaseShare+s.EventShare:
		name := fmt.Sprintf("/registry/events/ns-%02d/object-%05d.%x", n%37, rand.IntN(s.Objects), n)
		k, value := &Key{Name: name, Lease: lease}, objectValue(eventBytes)
		return func(ctx context.Context) error { return k.Put(ctx, kv, value) }
	}
	return update(s.objects, anyObject())
}

// compactOnce compacts to the revision of the round before, as kube-apiserver does.
func (s *Steady) compactOnce(ctx context.Context, physical bool) error {
	kv := s.Servers[0].KV(0)
	now, err := kv.Range(ctx, &etcdserverpb.RangeRequest{Key: []byte("compact_rev_key")})
	if err == nil && s.compactTo != 0 {
		_, err = kv.Compact(ctx, &etcdserverpb.CompactionRequest{Revision: s.compactTo, Physical: physical})
	}
	s.compactTo = now.GetHeader().GetRevision()
	return err
}

// Repeat calls do in the middle of each period, until it fails or ctx is done. So a window of whole
// periods has a fixed number of calls.
func Repeat(ctx context.Context, period time.Duration, do func() error) error {
	for next := time.Now().Add(period / 2); wait.For(ctx, time.Until(next)); next = next.Add(period) {
		if err := do(); err != nil {
			return err
		}
	}
	return nil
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
