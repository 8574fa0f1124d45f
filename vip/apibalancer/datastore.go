package apibalancer

import (
	"context"
	"fmt"
	"net/netip"
	"time"
)

// An API server that has lost its datastore keeps running, and answers anonymous checks with 401 as
// before. But it has a connection and a watch stream for each type of resource, so the datastore
// can tell. After a long outage each connection returns at a time of its own, up to two minutes
// later, and requests for the other types fail until then.
//
// The number of types depends on the version and on the custom resources in use. So servers are
// compared with one another, and one of them is always good.

// Unknown is the number of watch streams of a server about which nothing is known.
const Unknown = -1

const (
	// builtInWatches is fewer than the watch streams of any API server: Kubernetes 1.34 has 56. A
	// server with less than half of this, and of the best server's, has lost its datastore.
	builtInWatches = 40
	// minWatches distinguishes an API server from other etcd clients on its machine.
	minWatches = 10
	// completePercent of the best server's streams make a server as good as that one.
	completePercent = 97
)

// watchDatastore compares the servers' watch streams until ctx is done.
func (b *Balancer) watchDatastore(ctx context.Context) {
	t := time.NewTicker(checkEvery)
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-ctx.Done():
			return
		}
		addresses := make([]netip.Addr, len(b.servers))
		for i, s := range b.servers {
			addresses[i] = s.address()
		}
		if counts := b.cfg.Watches(ctx, addresses); ctx.Err() == nil {
			b.compareWatches(counts, time.Now())
		}
	}
}

// compareWatches rates each server by its number of watch streams.
func (b *Balancer) compareWatches(counts []int, now time.Time) {
	best := 0
	for i, s := range b.servers {
		if s.rank() < notReady {
			best = max(best, counts[i])
		}
	}
	for i, s := range b.servers {
		known := counts[i] != Unknown && best >= minWatches
		var err error
		if known && 2*counts[i] < min(best, builtInWatches) {
			err = fmt.Errorf("it has %d watch streams at the datastore, and another server has %d", counts[i], best)
		}
		s.noteDatastore(now, known && 100*counts[i] < completePercent*best, err)
	}
}

// noteDatastore records one comparison. err says why the server seems to have no datastore.
func (s *server) noteDatastore(now time.Time, fewerWatches bool, err error) {
	s.mu.Lock()
	s.fewerWatches = fewerWatches
	changed := s.datastore.note(now, err) && !s.health.bad // otherwise there is a better explanation
	s.mu.Unlock()
	switch {
	case changed && err != nil:
		s.log.Warn("the API server is not connected to its datastore", "error", err)
	case changed:
		s.log.Info("the API server is connected to its datastore")
	}
}
