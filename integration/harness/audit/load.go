package audit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/testkit/wait"
)

const (
	// defaultTimeout applies to each request, unless Load.Timeout is set.
	defaultTimeout = 2 * time.Second
	// defaultRenewEvery is the interval of each renewer. Kubernetes renews a lock every two seconds
	// and a node's lease every ten, but has many of them. A single faster one stands in for all.
	defaultRenewEvery = 100 * time.Millisecond
)

// Load is a set of running clients. Workers and renewers send what Kubernetes sends; a crowd sends
// requests of all kinds. It stops after the workers have sent Requests requests, after Duration, or
// when the context is canceled, whichever comes first.
type Load struct {
	Recorder *Recorder
	// Prefix is the prefix of every key and ends in a slash. No other client writes under it, and
	// it is empty at the start.
	Prefix string
	// Workers is the number of workers. Endpoints are assigned to them round robin.
	Workers   int
	Endpoints []Endpoint
	Requests  int64         // 0: no limit
	Duration  time.Duration // 0: no limit; one of the two must be set
	// Timeout is for each request of workers and renewers; 0 means 2 s.
	Timeout time.Duration
	// Think is the average pause of workers between two requests.
	Think time.Duration
	// Seed makes the clients' choices repeatable, as far as the store's responses are.
	Seed uint64
	// Renewers all renew one more key, each through its endpoint every RenewEvery (0 means 100 ms),
	// while the workers run.
	Renewers   []Endpoint
	RenewEvery time.Duration
	Crowd      *Crowd // nil: none
}

// Run runs the load to completion. When ctx is canceled, it waits for requests in flight, up to
// their timeout: canceling them would only make their outcome unknown.
func (l *Load) Run(ctx context.Context) error {
	switch {
	case l.Recorder == nil || l.Workers == 0 && l.Crowd == nil || l.Workers > 0 && len(l.Endpoints) == 0:
		return errors.New("load: a recorder, workers and endpoints are required")
	case l.Requests <= 0 && l.Duration <= 0:
		return errors.New("load: a request limit or a duration is required")
	case !strings.HasSuffix(l.Prefix, "/"):
		return fmt.Errorf("load: prefix %q does not end in a slash", l.Prefix)
	}
	l.Timeout, l.RenewEvery = cmp.Or(l.Timeout, defaultTimeout), cmp.Or(l.RenewEvery, defaultRenewEvery)
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	if l.Duration > 0 {
		defer time.AfterFunc(l.Duration, stop).Stop()
	}
	var others, workers sync.WaitGroup
	for i, ep := range l.Renewers {
		others.Go(func() { l.renewer(l.Workers+i, ep).run(ctx) })
	}
	if l.Crowd != nil {
		others.Go(func() { l.crowd(ctx) })
	}
	var left atomic.Int64
	left.Store(l.Requests)
	for i := range l.Workers {
		workers.Go(func() {
			w := l.worker(i, l.Endpoints[i%len(l.Endpoints)])
			for ctx.Err() == nil && (l.Requests <= 0 || left.Add(-1) >= 0) {
				wait.For(ctx, w.step(ctx))
			}
		})
	}
	workers.Wait()
	if l.Workers > 0 {
		stop()
	}
	others.Wait()
	return nil
}
