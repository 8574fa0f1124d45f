package state

import (
	"errors"
	"testing"
	"time"

	"kineshim/failover/decide"
	"kineshim/postgres"
)

// run offers a step and finishes it with err. It reports whether the step was started.
func run(l *Lane, s decide.Step, err error, now time.Time) bool {
	if v := l.Offer(s, now); v != Start && v != Retry {
		return false
	}
	l.Finish(err, false, now)
	return true
}

var (
	propose = decide.Step{Action: decide.Propose, Rule: "solo"}
	settle  = decide.Step{Action: decide.Settle, Rule: "settle"}
)

func TestLane_BacksOffExponentially(t *testing.T) {
	var l Lane
	now := time.Unix(1e9, 0)
	// attempts offers a failing step every 10 ms.
	attempts := func(d time.Duration) (n int) {
		for end := now.Add(d); now.Before(end); now = now.Add(10 * time.Millisecond) {
			if run(&l, propose, errors.New("failed"), now) {
				n++
			}
		}
		return n
	}
	// 0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 5, 5 … s
	if n := attempts(time.Second); n != 4 {
		t.Errorf("%d attempts in the first second", n)
	}
	attempts(10 * time.Second)
	if n := attempts(time.Minute); n < 11 || n > 13 {
		t.Errorf("%d attempts in a minute, want one every %v", n, retryMax)
	}
	if l.LastFailure(now) == "" {
		t.Error("the failure is not reported")
	}
	// Another action starts immediately, and then so does the first.
	if !run(&l, settle, nil, now) || l.LastFailure(now) != "" {
		t.Error("the failure is still reported after a success")
	}
	if n := attempts(50 * time.Millisecond); n != 1 {
		t.Errorf("%d attempts after another action", n)
	}
}

func TestLane_PausesBrieflyAfterSuccess(t *testing.T) {
	var l Lane
	now := time.Unix(1e9, 0)
	if !run(&l, propose, nil, now) || run(&l, propose, nil, now) || !run(&l, propose, nil, now.Add(repeatAfter)) {
		t.Errorf("the same rule must wait for exactly %v", repeatAfter)
	}
}

// A clone that didn't fit on the disk isn't repeated immediately just because PostgreSQL was started
// in between, as it is when the old data are complete.
func TestLane_DelaysCloneAfterDiskFull(t *testing.T) {
	var l Lane
	now, clone := time.Unix(1e9, 0), decide.Step{Action: decide.Clone, Rule: "rebuild-by-clone"}
	if !run(&l, clone, postgres.ErrNoRoom, now) || !run(&l, settle, nil, now) {
		t.Fatal("not started")
	}
	if v := l.Offer(clone, now); v != Wait || l.LastFailure(now) != "clone: "+postgres.ErrNoRoom.Error() {
		t.Errorf("verdict %v; the status shows %q", v, l.LastFailure(now))
	}
	if now = now.Add(noSpaceRetry); l.LastFailure(now) != "" || l.Offer(clone, now) != Start {
		t.Errorf("after the delay, %q is running and the status shows %q", l.Running, l.LastFailure(now))
	}
}

func TestLane_RetriesErrNotNowWithoutBackoff(t *testing.T) {
	var l Lane
	now := time.Unix(1e9, 0)
	for i := range 50 {
		if !run(&l, propose, ErrNotNow, now) || l.Failures != 0 {
			t.Fatalf("attempt %d: %+v", i, l)
		}
		now = now.Add(retryFirst)
	}
}

func TestLane_Preemption(t *testing.T) {
	all := []decide.Action{decide.None, decide.InitDB, decide.Start, decide.Stop, decide.Freeze, decide.Follow,
		decide.Promote, decide.Rewind, decide.Clone,
		decide.OpenSession, decide.CommitEpoch, decide.StartEngine, decide.Drain, decide.ConnectSolo, decide.DisconnectSolo,
		decide.ProveSync,
		decide.EnsureSlot, decide.DropStale, decide.Propose, decide.HandOver, decide.Settle}
	for _, running := range all {
		for _, wanted := range all {
			got := decide.Preempts(wanted, running)
			l := Lane{Running: running}
			canceled := l.Offer(decide.Step{Action: wanted}, time.Time{}) == Cancel
			var want bool
			switch running {
			case decide.DisconnectSolo, decide.EnsureSlot, decide.DropStale:
				want = wanted == decide.ConnectSolo
			case decide.ProveSync, decide.CommitEpoch, decide.OpenSession, decide.StartEngine, decide.Drain:
				want = wanted != decide.None
			case decide.Clone, decide.Rewind, decide.Start, decide.Promote, decide.Freeze, decide.Follow:
				want = wanted == decide.Stop
			}
			if got != want || canceled != (want && wanted != running) {
				t.Errorf("%q preempted by %q: %v, canceled %v", running, wanted, got, canceled)
			}
		}
	}
}
