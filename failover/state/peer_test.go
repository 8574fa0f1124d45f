package state

import (
	"testing"
	"time"

	"kineshim/failover/decide"
	"kineshim/internal/record/recordtest"
	pb "kineshim/proto"
)

func TestPeer_Silence(t *testing.T) {
	f := newFixture("b", recordtest.Solo())
	f.wait(3 * time.Second)
	if p := f.input().Peer; p.Age != decide.Never || p.Silent != 3*time.Second {
		t.Errorf("without any message: %+v", p)
	}
	f.receive(&pb.NodeState{Node: "a", Role: "primary"}, time.Time{})
	f.wait(time.Second)
	if p := f.input().Peer; p.Age != time.Second || p.Silent != time.Second || p.Role != decide.Primary {
		t.Errorf("a second after the last message: %+v", p)
	}
	for range 3 {
		f.receive(&pb.NodeState{Node: "a", Role: "primary"}, time.Time{})
		f.wait(ExchangeEvery)
	}
	if p := f.input().Peer; p.HeardFor != 2*ExchangeEvery {
		t.Errorf("three messages after the silence: %+v", p)
	}
}

func TestPeer_Roles(t *testing.T) {
	for reported, want := range map[string]decide.Role{
		"primary": decide.Primary, "standby": decide.Standby, "promoting": decide.Standby, "starting": decide.Stopped,
		"stopping": decide.Stopped,
		"stopped":  decide.Stopped, "absent": decide.Absent, "broken": decide.Broken, "cloning": decide.Broken,
		"rewinding": decide.Broken,
	} {
		f := newFixture("a", recordtest.Solo())
		f.receive(&pb.NodeState{Node: "b", Role: reported}, time.Time{})
		if got := f.input().Peer.Role; got != want {
			t.Errorf("%s is seen as %s, want %s", reported, got, want)
		}
	}
}

func TestPeer_NotReadySinceFirstReport(t *testing.T) {
	f := newFixture("b", recordtest.Paired())
	report := func(role, instance string) {
		f.receive(&pb.NodeState{Node: "a", Role: role, Instance: instance}, time.Time{})
	}
	report("stopped", "i1")
	f.wait(time.Second)
	report("starting", "i1")
	if d := f.input().Peer.NotReadyFor; d != time.Second {
		t.Errorf("not ready for %v", d)
	}
	report("absent", "i2") // a new process has its own start
	f.wait(time.Millisecond)
	if d := f.input().Peer.NotReadyFor; d != time.Millisecond {
		t.Errorf("not ready for %v", d)
	}
	for _, ready := range []string{"standby", "primary", "promoting"} {
		report("stopped", "i2")
		f.wait(time.Millisecond)
		report(ready, "i2")
		if d := f.input().Peer.NotReadyFor; d != 0 {
			t.Errorf("%s: not ready for %v", ready, d)
		}
	}
}

func TestPeer_PositionPending(t *testing.T) {
	type message struct {
		pushed bool
		lsn    uint64
		ageMs  int64
	}
	for name, c := range map[string]struct {
		messages []message // all a second after the local PostgreSQL started
		outdated bool
	}{
		"read after the start":         {[]message{{lsn: 5, ageMs: 666}}, false},
		"within the clocks' margin":    {[]message{{lsn: 5, ageMs: 667}}, true},
		"read before the start":        {[]message{{lsn: 5, ageMs: 1001}}, true},
		"never read":                   {[]message{{lsn: 5, ageMs: -1}}, true},
		"from an older version":        {[]message{{lsn: 5}}, false},
		"pushed":                       {[]message{{pushed: true, lsn: 5, ageMs: 1}}, true},
		"pushed after a response":      {[]message{{lsn: 5, ageMs: 1}, {pushed: true, lsn: 5, ageMs: 1}}, false},
		"a lower position pushed late": {[]message{{lsn: 5, ageMs: 1}, {pushed: true, lsn: 4, ageMs: 1}}, true},
	} {
		f := newFixture("a", recordtest.Paired())
		f.PostgresStarted(f.Now)
		f.wait(time.Second)
		for _, m := range c.messages {
			asked := f.Now
			if m.pushed {
				asked = time.Time{}
			}
			f.receive(&pb.NodeState{Node: "b", Role: "standby", FlushLsn: m.lsn, FlushLsnAgeMs: m.ageMs}, asked)
		}
		if got := f.input().Peer.PositionPending; got != c.outdated {
			t.Errorf("%s: outdated is %v", name, got)
		}
	}
}

func TestPeer_OldPositionStaysOutdatedIfItsClockIsSlower(t *testing.T) {
	const slowerRate = 0.85 / 1.15

	f := newFixture("a", recordtest.Paired())
	readAt := f.Now
	f.wait(time.Second)
	f.PostgresStarted(f.Now)

	for range 60 {
		f.wait(time.Second)
		age := f.Now.Sub(readAt)
		ageMs := int64(float64(age.Milliseconds()) * slowerRate)
		f.receive(&pb.NodeState{Node: "b", Role: "standby", FlushLsn: 5, FlushLsnAgeMs: ageMs}, f.Now)

		if !f.input().Peer.PositionPending {
			t.Fatalf("after %v, a position from before the start counts as current", age)
		}
	}
}

func TestPeer_FirstResponseToNewLeaderTriggersDecision(t *testing.T) {
	f := newFixture("b", recordtest.Paired())
	due := func(role string, asked time.Time) bool { return f.receive(&pb.NodeState{Node: "a", Role: role}, asked) }
	due("standby", time.Time{})
	f.Leadership.Since = f.Now
	f.wait(time.Millisecond)
	if !due("standby", f.Now) {
		t.Error("no decision after the first response to a new leader")
	}
	if due("standby", time.Time{}) {
		t.Error("a decision after an unchanged state")
	}
	if !due("stopped", time.Time{}) {
		t.Error("no decision after a change of role")
	}
}

// Only some changes of the other node's state make the agent decide immediately.
func TestPeer_ChangesThatTriggerDecision(t *testing.T) {
	base := func() *pb.NodeState {
		return &pb.NodeState{Node: "b", Role: "standby", Epoch: 1, Instance: "i", Streaming: true}
	}
	for name, c := range map[string]struct {
		change func(*pb.NodeState)
		want   bool
	}{
		"nothing":  {func(*pb.NodeState) {}, false},
		"position": {func(s *pb.NodeState) { s.FlushLsn = 9 }, false},
		"role":     {func(s *pb.NodeState) { s.Role = "stopped" }, true},
		"epoch":    {func(s *pb.NodeState) { s.Epoch = 2 }, true},
		"gate":     {func(s *pb.NodeState) { s.GateOpen = true }, true},
		"relief":   {func(s *pb.NodeState) { s.WantsRelief = true }, true},
		"leaving":  {func(s *pb.NodeState) { s.Leaving = true }, true},
		"stream":   {func(s *pb.NodeState) { s.Streaming = false }, true},
		"process":  {func(s *pb.NodeState) { s.Instance = "j" }, true},
	} {
		f := newFixture("a", recordtest.Solo())
		f.receive(base(), time.Time{})
		next := base()
		c.change(next)
		if got := f.receive(next, time.Time{}); got != c.want {
			t.Errorf("%s: decision due %v", name, got)
		}
	}
}

func TestPeer_IgnoresLateMessageFromEarlierEpoch(t *testing.T) {
	for _, c := range []struct {
		name     string
		instance string
		// askedAfter is how long after the later epoch's message it was requested; 0: not at all.
		askedAfter time.Duration
		accepted   bool
	}{
		{"pushed", "i1", 0, false},
		{"response to an older request", "i1", -time.Millisecond, false},
		{"response to a newer request", "i1", time.Millisecond, true},
		{"from a new process", "i2", 0, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture("a", recordtest.Paired())
			f.receive(&pb.NodeState{Node: "b", Instance: "i1", Epoch: 2, Role: "primary", GateOpen: true}, time.Time{})
			var asked time.Time
			if c.askedAfter != 0 {
				asked = f.Now.Add(c.askedAfter)
			}
			f.wait(2 * time.Millisecond)
			f.receive(&pb.NodeState{Node: "b", Instance: c.instance, Epoch: 1, Role: "standby"}, asked)
			p := f.input().Peer
			if accepted := p.Epoch == 1; accepted != c.accepted || p.GateOpen == accepted {
				t.Errorf("the other node is seen as %+v", p)
			}
		})
	}
}
