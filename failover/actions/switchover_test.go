package actions

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/failover/datanode/nodetest"
	"kineshim/internal/record/recordtest"
	"kineshim/postgres"
)

// Requests in progress when the gate closes are answered before the engine stops, within a time
// limit.
func TestDrain_WaitsForRequestsBeforeStoppingEngine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := nodetest.New("a", recordtest.Paired()).Serving(1)
		session := &f.S.Primary.Session
		session.Engine = true
		began := time.Now()
		f.Engine.OnDrain = func(ctx context.Context) {
			if f.Engine.Stops.Load() != 0 || !session.Engine {
				t.Error("the engine stops while requests are in progress")
			}
			<-ctx.Done() // a request that doesn't finish
		}
		// There is no standby to wait for.
		if err := drain(t.Context(), f.Node); !errors.Is(err, postgres.ErrNotRunning) {
			t.Errorf("drain: %v", err)
		}
		if d := time.Since(began); d != drainRequests || f.Engine.Stops.Load() != 1 || session.Engine {
			t.Errorf("after %v, %d stops, engine running %v", d, f.Engine.Stops.Load(), session.Engine)
		}
		if f.S.Requests.Drained {
			t.Error("drained, though the standby's position is unknown")
		}
	})
}

// The pause after an offer of the leadership ends when this node stops leading.
func TestHandOver_WaitsOnlyWhileLeader(t *testing.T) {
	for name, c := range map[string]struct {
		leads bool // after the offer
		want  time.Duration
	}{
		"it is taken":     {false, 0},
		"it is not taken": {true, 200 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := nodetest.New("a", recordtest.Paired())
				f.Store.Raft.Leader = true
				f.Store.OnHandOver = func(context.Context, string) error {
					f.Store.Lock()
					defer f.Store.Unlock()
					f.Store.Raft.Leader = c.leads
					return nil
				}
				began := time.Now()
				if err := handOver(t.Context(), f.Node, "w"); err != nil || time.Since(began) != c.want {
					t.Errorf("after %v: %v", time.Since(began), err)
				}
			})
		})
	}
}
