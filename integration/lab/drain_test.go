package lab

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"sync"
	"testing"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/testkit/testenv"
)

// busyAPIServer needs a read and a write for each request, as an update in Kubernetes does. It has
// the CPU time for one response in each period of cost, so a backlog takes a while.
func busyAPIServer(r *Rig, node string, cost time.Duration) http.HandlerFunc {
	var cpu sync.Mutex
	return func(w http.ResponseWriter, req *http.Request) {
		key := "/registry" + req.URL.Path
		_, err := r.Clients[node].Get(req.Context(), key)
		if err == nil && req.URL.Path != "/readyz" {
			cpu.Lock()
			time.Sleep(cost)
			cpu.Unlock()
			_, err = r.Clients[node].Put(req.Context(), key, node)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	}
}

// Requests start at a fixed rate, each on its own connection. Those that began before the new
// primary's gate opened must be answered.
func TestVIP_DrainsUnderLoad(t *testing.T) {
	testenv.Long(t, "cluster-test")
	const rounds, every, cost = 10, 20 * time.Millisecond, 15 * time.Millisecond
	r := newAPIRig(t)
	for _, node := range cluster.DataNodes {
		startAPIServer(t, r, node, busyAPIServer(r, node, cost))
	}
	c := newAPIClient(r, "load", netip.AddrPortFrom(VIPs[0], balancedPort).String(), false)
	for round := range rounds {
		if err := r.WaitArmed(t.Context()); err != nil {
			t.Fatal(err)
		}
		primary := r.Primary(t.Context())
		ctx, stop := context.WithTimeout(t.Context(), 3*time.Second)
		c.writes = nil
		var load sync.WaitGroup
		load.Go(func() {
			for n, tick := 0, time.Tick(every); ctx.Err() == nil; n++ {
				load.Go(func() { c.write(n) })
				<-tick
			}
		})
		time.Sleep(time.Second)
		began := time.Now()
		fault, strike := "PostgreSQL hangs and is killed", func(p string) error {
			err := r.FreezePostgres(p)
			time.Sleep(300 * time.Millisecond)
			return errors.Join(err, r.KillPostgres(p), r.ThawNode(p))
		}
		if round%2 == 1 {
			fault, strike = "switchover", func(p string) error { return r.Switchover(t.Context(), cluster.Other(p)) }
		}
		err := strike(primary)
		load.Wait()
		stop()
		if err != nil {
			t.Fatal(err)
		}
		open := gateOpened(t, r, cluster.Other(primary), began)
		var waited, failed, failedLater int
		for _, w := range c.writes {
			switch {
			case w.began.Before(open) && w.ended.After(began):
				if waited++; w.err != nil {
					failed++
				}
			case w.err != nil:
				failedLater++
			}
		}
		result := fmt.Sprintf("%s: gate open after %v; %d of %d waiting requests failed, and %d others",
			fault, open.Sub(began).Round(time.Millisecond), failed, waited, failedLater)
		if waited == 0 || failed > 0 {
			t.Error(result)
		} else {
			t.Log(result)
		}
	}
}
