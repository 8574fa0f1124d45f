package main

import (
	"context"
	"sync"
	"time"

	"kineshim/integration/benchmark"
	"kineshim/testkit/wait"
)

// get is a GET from a watch cache, including its failed attempts, on the recorder's clock.
type get struct{ start, end int64 }

// startGets sends one GET after another to a node. stop returns them, and may be called repeatedly.
func (m *measurement) startGets(ctx context.Context, node string) (stop func() []get, _ error) {
	server, err := benchmark.Dial(m.b.address(node))
	if err != nil {
		return nil, err
	}
	cache, err := server.Cache(ctx, 0)
	if err != nil {
		server.Close()
		return nil, err
	}

	ctx, cancel := context.WithCancel(ctx)
	var gets []get
	var running sync.WaitGroup
	running.Go(func() {
		defer server.Close()
		defer cache.Close()
		for ctx.Err() == nil {
			start := m.Now()
			for cache.Get(ctx) != nil && ctx.Err() == nil {
				wait.For(ctx, think)
			}
			gets = append(gets, get{start, m.Now()})
			wait.For(ctx, think)
		}
	})
	return func() []get {
		cancel()
		running.Wait()
		return gets
	}, nil
}

// getDelay returns how long a GET still waits once writes have resumed. The one in progress may have
// read a revision from before the fault, so the next one counts too: it needs a working watch.
func getDelay(gets []get, resumed int64) time.Duration {
	var longest int64
	for _, g := range gets {
		longest = max(longest, g.end-max(g.start, resumed))
		if g.start >= resumed {
			break
		}
	}
	return time.Duration(longest)
}
