package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/integration/benchmark"
	"kineshim/testkit/wait"
)

// These measure how long a client of the other server can't write. They only run on request.
const (
	opKillLeader   = "kill-leader"   // SIGKILL for all of its processes
	opFreezeLeader = "freeze-leader" // SIGSTOP: its connections stay open, as after a power cut
)

const (
	failoverRounds = 3
	// settleTime precedes each round. t4 uses shorter leases for 60 s after it has lost a follower.
	settleTime = 65 * time.Second
	// writesBeforeFault must all survive the failover.
	writesBeforeFault = 200
	// attemptTimeout is short, so that a request that hangs doesn't hide the recovery.
	attemptTimeout = time.Second
	attemptDelay   = 10 * time.Millisecond
)

// failable is a system that replaces a failed leader.
type failable interface {
	// failLeader kills or freezes the leader. restart starts that server again.
	failLeader(ctx context.Context, op string) (restart func() error, err error)
}

// runFailovers measures the operation on each system that supports it, in turn.
func (b *bench) runFailovers(ctx context.Context, op string) error {
	pauses := map[*contestant][]float64{}
	for round := range failoverRounds {
		fmt.Fprintf(b.out, "%s: round %d of %d begins in %s\n", op, round+1, failoverRounds, settleTime)
		wait.For(ctx, settleTime)

		for _, c := range b.contestants {
			if _, ok := c.system.(failable); !ok {
				continue
			}
			pause, err := c.timeFailover(ctx, op)
			if err != nil {
				return fmt.Errorf("%s: %s: %w", c.name, op, err)
			}
			pauses[c] = append(pauses[c], benchmark.Milliseconds(pause))
		}
	}

	for _, c := range b.contestants {
		if len(pauses[c]) == 0 {
			continue
		}
		fmt.Fprintf(b.out, "%-10s %s, until the next write: %.0f ms; no write was lost\n", c.name, op, pauses[c])

		r := result{System: c.name, Op: op, Workers: 1, Latency: benchmark.SpreadOf(pauses[c])}
		if err := b.enc.Encode(r); err != nil {
			return err
		}
	}
	return nil
}

// timeFailover measures from the fault to the next acknowledged write. It fails if one is lost.
func (c *contestant) timeFailover(ctx context.Context, op string) (time.Duration, error) {
	address, release, err := c.other(ctx)
	if err != nil {
		return 0, err
	}
	if release != nil {
		defer release()
	}
	survivor, err := benchmark.Dial(address)
	if err != nil {
		return 0, err
	}
	defer survivor.Close()

	keys := make([]string, writesBeforeFault)
	for i := range keys {
		if keys[i], err = createEventually(ctx, survivor); err != nil {
			return 0, err
		}
	}

	began := time.Now()
	restart, err := c.system.(failable).failLeader(ctx, op)
	if err != nil {
		return 0, err
	}
	last, err := createEventually(ctx, survivor)
	if err != nil {
		return 0, err
	}
	pause := time.Since(began)

	if err := requireKeys(ctx, survivor, append(keys, last)...); err != nil {
		return 0, err
	}
	if err := restart(); err != nil {
		return 0, err
	}
	return pause, c.waitHealthy(ctx)
}

// createEventually tries new keys until the creation of one is acknowledged, and returns that key.
func createEventually(ctx context.Context, server *benchmark.Server) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()

	for {
		key := benchmark.Key{Name: "/registry/probes/" + rand.Text()}
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		err := key.Put(attempt, server.KV(0), benchmark.RandomValue(valueBytes))
		cancel()

		if err == nil || !wait.For(ctx, attemptDelay) {
			return key.Name, err
		}
	}
}

func requireKeys(ctx context.Context, server *benchmark.Server, keys ...string) error {
	ctx, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()

	for _, key := range keys {
		response, err := server.KV(0).Range(ctx, &etcdserverpb.RangeRequest{Key: []byte(key)})
		if err == nil {
			err = check(response, 1)
		}
		if err != nil {
			return fmt.Errorf("read the acknowledged key %s: %w", key, err)
		}
	}
	return nil
}

// checkReplication writes a key at one address, and reads it at another.
func checkReplication(ctx context.Context, from, to string) error {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()

	writer, err := benchmark.Dial(from)
	if err != nil {
		return err
	}
	defer writer.Close()
	reader, err := benchmark.Dial(to)
	if err != nil {
		return err
	}
	defer reader.Close()

	key, err := createEventually(ctx, writer)
	if err != nil {
		return err
	}
	return requireKeys(ctx, reader, key)
}
