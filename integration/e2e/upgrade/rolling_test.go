package upgrade

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/record"
	"kineshim/proto"
	"kineshim/testkit/testenv"
)

// Members change in the recommended order. Clients get errors only from the node that is down, and
// everything that the release has stored is still there. The way back is the same.
func TestRollingUpgrade_AndDowngrade(t *testing.T) {
	t.Parallel()
	r := createdBy(t, Previous)
	r.runsOn(t, Previous, true)
	r.showsStatus(t)
	s := r.store(t)
	l := r.startLoad(t)
	l.roll(t, r.now)
	r.runsOn(t, Previous, false)
	s.check(t)
	must(t, r.Verify(t.Context()))
	l.roll(t, r.old)
	r.runsOn(t, Previous, true)
	s.check(t)
	l.roll(t, r.now)
	must(t, r.Verify(t.Context()))
	l.finish(t)
	l.noErrors(t)
	s.check(t)
}

// roll makes all members run the binaries: the witness, the standby, and, after a switchover, the
// former primary. Automatic failover is paused first, which must survive the witness's change.
func (l *load) roll(t *testing.T, to cluster.Binaries) {
	t.Helper()
	r := l.r
	primary := r.primary(t)
	standby := cluster.Other(primary)
	r.setPaused(t, primary, true)
	r.change(t, cluster.Witness, to)
	r.waitStatus(t, standby, "automatic failover is paused", (*proto.StatusResponse).GetPaused)
	r.setPaused(t, standby, false)
	r.waitArmed(t)
	l.change(t, standby, to)
	r.showsStatus(t)
	if to == r.now {
		r.advised(t, standby, "promote", standby)
	}
	r.switchover(t, standby)
	r.waitArmed(t)
	if to == r.now {
		r.advised(t, standby, "upgrade", primary)
	}
	l.change(t, primary, to)
	if to == r.now {
		last := "finish"
		if r.release.InitialLevel == record.NewestLevel {
			last = "none"
		}
		r.advised(t, primary, last, "")
	}
}

// showsStatus checks that the current shimctl understands both servers, whatever they run.
func (r *rig) showsStatus(t *testing.T) {
	t.Helper()
	want := r.primary(t) + " is the primary. Automatic failover is armed"
	for _, node := range cluster.DataNodes {
		testenv.Within(t, askWithin, "the status on "+node, func() error {
			out, err := output(t.Context(), r.now.Shimctl, "--socket", r.SocketPath(node), "status", "--wide")
			if err == nil && !strings.Contains(out, want) {
				return fmt.Errorf("it printed %s", out)
			}
			return err
		})
	}
}

// advised waits until `shimctl upgrade-check` names the next step, and calls it safe. A standby
// learns a little later than the primary that failover is armed.
func (r *rig) advised(t *testing.T, via, next, member string) {
	t.Helper()
	what := fmt.Sprintf("upgrade-check on %s advises %s %s, and calls it safe", via, next, member)
	testenv.Within(t, askWithin, what, func() error {
		out, err := output(t.Context(), r.now.Shimctl, "--socket", r.SocketPath(via), "upgrade-check", "-o", "json")
		var said struct {
			Next, Member string
			Safe         bool
		}
		if err := errors.Join(err, json.Unmarshal([]byte(out), &said)); err != nil {
			return err
		}
		if said.Next != next || said.Member != member || !said.Safe {
			return fmt.Errorf("it printed %s", out)
		}
		return nil
	})
}
