package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/benchmark"
	"kineshim/testkit/wait"
)

// These measure how long writers wait, one system at a time.
const (
	opStart  = "start"  // after all members were killed
	opExpire = "expire" // while many keys expire together
)

const (
	starts = 5

	expiringKeys   = 100_000
	expiringPrefix = "/registry/events/expiring/"
	expiringTTL    = 5 * time.Second
)

// expiringLeases are kube-apiserver's limit of 1,000 keys per lease, and the worst case.
var expiringLeases = []int{expiringKeys / 1000, 1}

// restartable is a system whose members can all be killed and started again.
type restartable interface {
	kill() error
	// stop sends SIGTERM to all members at once, and waits until they have exited.
	stop(ctx context.Context) error
	// restart returns when the processes run. It returns the address of one server.
	restart(ctx context.Context) (string, error)
}

// runPauses measures the operation on each system that supports it.
func (b *bench) runPauses(ctx context.Context, op string) error {
	for _, c := range b.contestants {
		if _, ok := c.system.(restartable); !ok { // kine, which has no real leases either
			continue
		}
		variants, measure := []int{starts}, c.timeStarts
		if op == opExpire {
			variants, measure = expiringLeases, c.timeExpiry
		}
		for _, n := range variants {
			waits, what, err := measure(ctx, n)
			if err != nil {
				return fmt.Errorf("%s: %s: %w", c.name, op, err)
			}
			r := result{System: c.name, Op: op, Workers: n, Latency: benchmark.SpreadOf(waits)}
			fmt.Fprintf(b.out, "%-10s %s: median %.0f ms, longest %.0f ms\n", c.name, what, r.Latency.P50, r.Latency.Max)
			if err := b.enc.Encode(r); err != nil {
				return err
			}
		}
	}
	return nil
}

// timeStarts measures from the start of all members to the first acknowledged write.
func (c *contestant) timeStarts(ctx context.Context, n int) (waits []float64, what string, _ error) {
	s := c.system.(restartable)
	for range n {
		if err := s.kill(); err != nil {
			return nil, "", err
		}
		began := time.Now()
		address, err := s.restart(ctx)
		if err == nil {
			err = firstWrite(ctx, address)
		}
		waits = append(waits, benchmark.Milliseconds(time.Since(began)))
		if err == nil {
			err = c.waitHealthy(ctx)
		}
		if err != nil {
			return nil, "", err
		}
	}
	return waits, fmt.Sprintf("from the start to the first write, %d times", n), nil
}

func (c *contestant) waitHealthy(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()
	return wait.Until(limited, "all members are back", func() string { return c.problem(ctx) })
}

// firstWrite connects again for each attempt, so that it never waits for gRPC's backoff.
func firstWrite(ctx context.Context, address string) error {
	ctx, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()
	for {
		server, err := benchmark.Dial(address)
		if err != nil {
			return err
		}
		attempt, cancel := context.WithTimeout(ctx, time.Second/2)
		_, err = server.KV(0).Put(attempt, &etcdserverpb.PutRequest{Key: []byte("/started")})
		cancel()
		if server.Close(); err == nil || !wait.For(ctx, 20*time.Millisecond) {
			return err
		}
	}
}

// timeExpiry measures each write of one client while the keys of n leases expire.
func (c *contestant) timeExpiry(ctx context.Context, n int) (waits []float64, what string, _ error) {
	server, err := c.dial(ctx)
	if err != nil {
		return nil, "", err
	}
	defer server.Close()
	if err := fillLeases(ctx, server, n); err != nil {
		return nil, "", err
	}
	probe := &benchmark.Key{Name: "/registry/leases/probe"}
	for left := int64(expiringKeys); left > 0; {
		began := time.Now()
		if err := probe.Put(ctx, server.KV(0), benchmark.RandomValue(valueBytes)); err != nil {
			return nil, "", err
		}
		waits = append(waits, benchmark.Milliseconds(time.Since(began)))
		r, err := server.KV(1).Range(ctx, &etcdserverpb.RangeRequest{
			Key: []byte(expiringPrefix), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(expiringPrefix)), CountOnly: true,
		})
		if err != nil {
			return nil, "", err
		}
		left = r.Count
		wait.For(ctx, 10*time.Millisecond)
	}
	return waits, fmt.Sprintf("a write while %d keys of %d leases expire", expiringKeys, n), nil
}

// fillLeases writes the keys, and renews their leases until all are written.
func fillLeases(ctx context.Context, server *benchmark.Server, n int) error {
	var leases []int64
	for range n {
		l, err := server.Leases().LeaseGrant(ctx, &etcdserverpb.LeaseGrantRequest{TTL: int64(expiringTTL.Seconds())})
		if err != nil {
			return err
		}
		leases = append(leases, l.ID)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	renewals, err := server.Leases().LeaseKeepAlive(ctx)
	if err != nil {
		return err
	}
	filled := make(chan error, 1)
	go func() {
		filled <- server.Fill(ctx, expiringKeys, valueBytes, func(i int) *benchmark.Key {
			return &benchmark.Key{Name: fmt.Sprintf("%s%06d", expiringPrefix, i), Lease: leases[i%n]}
		})
	}()
	for {
		select {
		case err := <-filled:
			return err
		case <-time.After(expiringTTL / 10):
		}
		for _, id := range leases {
			err = errors.Join(err, renewals.Send(&etcdserverpb.LeaseKeepAliveRequest{ID: id}))
		}
		for i := 0; i < n && err == nil; i++ {
			_, err = renewals.Recv()
		}
		if err != nil {
			cancel()
			return errors.Join(err, <-filled)
		}
	}
}
