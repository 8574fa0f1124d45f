package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"kineshim/testkit/wait"
)

// GateWatch polls the gates of both data nodes, and detects if both were ever open at once.
type GateWatch struct {
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu    sync.Mutex           // guards what follows
	open  map[uint64]*openGate // by epoch
	both  []string             // two nodes in one epoch
	asked int
}

// openGate is a node that was seen to serve in an epoch.
type openGate struct {
	node string
	// first is when the first response arrived, last when the last request was sent.
	first, last time.Time
}

const watchGatesEvery = 20 * time.Millisecond

func (c *Cluster) WatchGates() *GateWatch {
	ctx, cancel := context.WithCancel(context.Background())
	g := &GateWatch{cancel: cancel, open: map[uint64]*openGate{}}
	for _, node := range DataNodes {
		g.wg.Go(func() {
			for ; ctx.Err() == nil; wait.For(ctx, watchGatesEvery) {
				asked := time.Now()
				if s, err := c.Status(ctx, node); err == nil {
					g.observe(node, Self(s).GetEpoch(), asked, time.Now(), Self(s).GetGateOpen())
				}
			}
		})
	}
	return g
}

// observe records a node's response, given when the request was sent and when the response arrived.
func (g *GateWatch) observe(node string, epoch uint64, asked, answered time.Time, open bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.asked++
	if !open {
		return
	}
	seen := g.open[epoch]
	if seen == nil {
		g.open[epoch] = &openGate{node, answered, asked}
		return
	}
	if seen.node != node {
		g.both = append(g.both, fmt.Sprintf("%s and %s both had their gate open in epoch %d", seen.node, node, epoch))
	}
	seen.last = asked
}

// Stop stops the watch. It returns the violations, and the primary of each epoch. Epochs only
// increase, and each has one primary. So if a gate reports open in one epoch, to a request sent
// after another gate was open in a later epoch, both nodes served at once.
func (g *GateWatch) Stop() (found []string, epochs map[uint64]string) {
	g.cancel()
	g.wg.Wait()
	g.mu.Lock()
	defer g.mu.Unlock()
	found, epochs = slices.Clone(g.both), map[uint64]string{}
	for epoch, seen := range g.open {
		epochs[epoch] = seen.node
		for newer, by := range g.open {
			if late := seen.last.Sub(by.first); epoch < newer && late > 0 {
				found = append(found, fmt.Sprintf("%s had its gate open in epoch %d, asked %s after %s was seen open in epoch %d",
					seen.node, epoch, late, by.node, newer))
			}
		}
	}
	if g.asked == 0 {
		found = append(found, "no node ever answered")
	}
	return found, epochs
}
