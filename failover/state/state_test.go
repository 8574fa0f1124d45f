package state

import (
	"testing"
	"time"

	"kineshim/failover/decide"
	"kineshim/internal/record"
	"kineshim/internal/record/recordtest"
	pb "kineshim/proto"
)

// fixture is a State with an environment that the test controls.
type fixture struct {
	State
	Env
}

// newFixture returns data node a or b, just started.
func newFixture(self string, rec *record.Record) *fixture {
	now := time.Unix(1e9, 0)
	setup := Setup{
		Self: self, Other: map[string]string{"a": "b", "b": "a"}[self], Witness: "w",
		Timing: decide.Timing{Silence: 500 * time.Millisecond},
	}
	return &fixture{New(setup, now), Env{Now: now, Record: rec}}
}

func (f *fixture) wait(d time.Duration) { f.Now = f.Now.Add(d) }

func (f *fixture) input() decide.Input {
	f.Note(&f.Env)
	return f.Input(&f.Env)
}

// receive reports whether the message makes a decision due.
func (f *fixture) receive(m *pb.NodeState, asked time.Time) bool {
	changed, _ := f.PeerReported(m, asked, f.Now)
	return changed
}

// A failed engine remains the endpoint's current one until the next has started. It must not keep
// resetting the barrier that the next one waits for.
func TestState_EngineFailureResetsBarrierOnce(t *testing.T) {
	f := newFixture("a", recordtest.Paired())
	f.Primary.Session = Session{Open: true, EpochCommitted: true, Engine: true}
	if l := f.input().Local; !l.EpochCommitted || !l.Engine {
		t.Fatalf("with a healthy engine: %+v", l)
	}
	f.EngineFailed = true
	if l := f.input().Local; l.EpochCommitted || l.Engine {
		t.Errorf("the barrier must be repeated after a failure: %+v", l)
	}
	f.Primary.Session.EpochCommitted = true
	if !f.input().Local.EpochCommitted {
		t.Error("the same failure reset the barrier again")
	}
}

// After a network outage, a node that is elected before it has reconnected to the primary must not
// consider the primary dead.
func TestLeadership_GracePeriodAfterOutage(t *testing.T) {
	for name, c := range map[string]struct {
		leaderless time.Duration
		other      bool // another voter leads first
		want       bool
	}{
		"an election":                            {time.Second, false, false},
		"an outage":                              {30 * time.Second, false, true},
		"an outage, and the witness leads first": {30 * time.Second, true, true},
	} {
		f := newFixture("b", recordtest.Paired())
		regained := func(s RaftStatus) bool {
			f.Raft = s
			return f.input().Raft.Regained
		}
		regained(RaftStatus{LeaderName: "a"})
		f.wait(c.leaderless)
		regained(RaftStatus{})
		if c.other {
			regained(RaftStatus{LeaderName: "w"})
			f.wait(200 * time.Millisecond)
		}
		leader := RaftStatus{Leader: true, Barrier: true, LeaderName: "b", Term: 7}
		if got := regained(leader); got != c.want {
			t.Errorf("%s: regained %v", name, got)
		}
		if f.wait(regainGrace); regained(leader) {
			t.Errorf("%s: the grace period doesn't expire", name)
		}
	}
}

func TestVIPHealth_IgnoresShortChanges(t *testing.T) {
	var h VIPHealth
	start := time.Now()
	for _, step := range []struct{ second, down, want int }{
		{0, 1, 0}, {4, 1, 0}, {5, 0, 0}, {6, 1, 0}, {11, 1, 1}, {12, 0, 1}, {21, 0, 1}, {22, 0, 0},
	} {
		h.note(step.down, start.Add(time.Duration(step.second)*time.Second), vipDownAfter, vipUpAfter)
		if h.down != step.want {
			t.Errorf("%+v: %d", step, h.down)
		}
	}
}

func TestWritesWaited_LagIsNeverThePrimarysTrouble(t *testing.T) {
	for name, c := range map[string]struct {
		waited          time.Duration
		lag             record.LSN
		solo            bool
		restores        int
		trouble, heldUp bool
	}{
		"a short wait":       {waited: 2 * time.Second, lag: 100 << 20},
		"a lagging standby":  {waited: time.Minute, lag: 100 << 20, heldUp: true},
		"a restore":          {waited: time.Minute, lag: 100 << 20, restores: 1},
		"a lock":             {waited: time.Minute, lag: 1 << 10, trouble: true},
		"a lock, while solo": {waited: time.Minute, lag: 100 << 20, solo: true, trouble: true},
	} {
		var s State
		s.Primary.Session, s.Requests.Restores = Session{Engine: true, flushed: c.lag}, c.restores
		s.WritesWaited(c.waited, c.solo)
		if p := s.Primary; (p.WriteTrouble != "") != c.trouble || p.Session.HeldUp != c.heldUp {
			t.Errorf("%s: %q, held up: %v", name, p.WriteTrouble, p.Session.HeldUp)
		}
	}
}
