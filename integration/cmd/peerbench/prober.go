package main

import (
	"context"
	"crypto/rand"
	"sync"
	"time"

	"kineshim/integration/benchmark"
	"kineshim/testkit/wait"
)

const (
	// probeEvery is also the least pause that can be measured.
	probeEvery = 10 * time.Millisecond
	// probeTimeout limits the number of writes in flight.
	probeTimeout = 10 * time.Second
)

// prober starts a write at a fixed interval, without waiting for earlier ones. So neither a request that
// hangs nor a client's timeout adds to the pause.
type prober struct {
	// stop waits for the writes. The fields below can then be read.
	stop func()

	mu           sync.Mutex // guards the fields below
	keys         []string
	longestPause time.Duration
	// lastBegan and lastAnswered are the latest such times of acknowledged writes.
	lastBegan, lastAnswered time.Time
}

func startProber(ctx context.Context, server *benchmark.Server) *prober {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	p := &prober{stop: func() {
		cancel()
		running.Wait()
	}}

	running.Go(func() {
		for wait.For(ctx, probeEvery) {
			running.Go(func() { p.write(ctx, server) })
		}
	})
	return p
}

func (p *prober) write(ctx context.Context, server *benchmark.Server) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	began := time.Now()
	key := benchmark.Key{Name: "/registry/probes/" + rand.Text()}
	if key.Put(ctx, server.KV(0), benchmark.RandomValue(valueBytes)) != nil {
		return // it shows as a pause
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.keys) > 0 {
		p.longestPause = max(p.longestPause, time.Since(p.lastAnswered))
	}
	if began.After(p.lastBegan) {
		p.lastBegan = began
	}
	p.lastAnswered = time.Now()
	p.keys = append(p.keys, key.Name)
}

// awaitWrite returns when a write that begins after the call has been acknowledged.
func (p *prober) awaitWrite(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()

	called := time.Now()
	return wait.Until(ctx, "a write is acknowledged", func() string {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.lastBegan.Before(called) {
			return "none is"
		}
		return ""
	})
}
