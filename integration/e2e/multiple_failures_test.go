package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/harness/audit"
	"kineshim/integration/harness/cluster"
)

// Repeated runs eventually cover every start order.
func TestAllKilled_StartInAnyOrder(t *testing.T) {
	scenario(t, func(t *testing.T, r *rig, l *load) {
		order := slices.Clone(cluster.Nodes)
		rand.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
		pause := time.Duration(rand.IntN(2000)) * time.Millisecond
		t.Logf("starting in the order %v, %s apart", order, pause)
		for _, node := range cluster.Nodes {
			must(t, r.KillNode(node))
		}
		for _, node := range order {
			r.start(t, node)
			l.run(pause)
		}
	})
}

// probes send each kind of request to a node, and return those that it answered.
func (l *load) probes(t *testing.T, node string) []string {
	t.Helper()
	c := l.r.clients[node]
	key := l.Prefix + "w00/k00"
	asks := map[string]func(ctx context.Context) error{
		"get":  func(ctx context.Context) error { _, err := c.Get(ctx, key); return err },
		"list": func(ctx context.Context) error { _, err := c.Get(ctx, l.Prefix, clientv3.WithPrefix()); return err },
		"create": func(ctx context.Context) error {
			// The compare fails, so a response doesn't mean a write that the recorder misses.
			absent := l.Prefix + "probe"
			a, err := c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(absent), "=", 1)).
				Then(clientv3.OpPut(absent, "x")).Commit()
			if err == nil && a.Succeeded {
				return fmt.Errorf("an update of a missing key succeeded")
			}
			return err
		},
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	results := make(chan string, len(asks))
	for what, ask := range asks {
		go func() {
			if ask(ctx) != nil {
				what = ""
			}
			results <- what
		}()
	}
	var answered []string
	for range asks {
		if what := <-results; what != "" {
			answered = append(answered, what)
		}
	}
	return answered
}

// While paired, the primary must not continue without at least one of the others: they might have
// failed over.
func TestBothOthersLost_PrimaryStopsServing(t *testing.T) {
	round := 0
	scenario(t, func(t *testing.T, r *rig, l *load) {
		p := r.primary(t)
		standby := cluster.Other(p)
		// They are frozen before they are killed, so that no response from one can help the primary
		// to exclude the other. The witness is first: without it alone the primary waits for ten
		// seconds, without the standby for one.
		must(t, r.FreezeNode(cluster.Witness))
		must(t, r.FreezeNode(standby))
		must(t, r.KillNode(standby))
		must(t, r.KillNode(cluster.Witness))
		l.run(3 * time.Second) // longer than any lease
		silent := l.Now()
		for range 3 {
			if answered := l.probes(t, p); len(answered) > 0 {
				t.Errorf("%s answered %v without a majority", p, answered)
			}
		}
		for _, e := range l.Entries() {
			if e.Start > silent && e.Outcome == audit.Acknowledged {
				t.Errorf("request %d (%s) was answered through %s without a majority", e.ID, e.Op, e.Endpoint)
				break
			}
		}
		first, second := cluster.Witness, standby
		if round++; round%2 == 0 {
			first, second = second, first
		}
		r.start(t, first)
		l.waitWrite(t, p, failoverWithin)
		if now := r.primary(t); now != p {
			t.Errorf("%s serves, %s was primary", now, p)
		}
		r.start(t, second)
	})
}
