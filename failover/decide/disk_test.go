package decide

import (
	"strings"
	"testing"

	"kineshim/internal/damage/scope"
	"kineshim/internal/record"
)

func TestSwitchover_BecauseOfDisk(t *testing.T) {
	low := func(in *Input) { in.Local.Disk.Low, in.Peer.Disk.Roomy = true, true }
	damaged := func(in *Input) { in.Local.Disk.Damage = scope.Files }
	for _, c := range []struct {
		name string
		set  []func(*Input)
		want string // part of the reason; "": none
	}{
		{"well", nil, ""},
		{"nearly full, and the standby has space", []func(*Input){low}, "nearly full"},
		{"nearly full, and so is the standby", []func(*Input){low, func(in *Input) { in.Peer.Disk.Roomy = false }}, ""},
		{"the standby's disk is nearly full", []func(*Input){func(in *Input) { in.Peer.Disk.Low = true }}, ""},
		{"damaged", []func(*Input){damaged}, "data here is damaged"},
		{"damaged, and so is the standby", []func(*Input){damaged, func(in *Input) {
			in.Peer.Disk.Damage = scope.Files
		}}, ""},
		{"damaged, and the standby's disk fails", []func(*Input){damaged, func(in *Input) {
			in.Peer.Disk.Failing = true
		}}, ""},
		{"nearly full, and the standby may lack writes", []func(*Input){low, func(in *Input) {
			setRecord(in, soloRecord())
		}}, ""},
		{"nearly full, and failover is paused", []func(*Input){low, func(in *Input) {
			setRecord(in, paused(pairedRecord()))
		}}, ""},
		{"nearly full, and the process is exiting", []func(*Input){low, func(in *Input) { in.Request.Stopping = true }}, ""},
		{"nearly full, and the standby is silent", []func(*Input){low, func(in *Input) {
			in.Peer.Age = timing.Silence + 1
		}}, ""},
		{"nearly full, not serving", []func(*Input){low, func(in *Input) { in.Local.PromotedEpoch = 0 }}, ""},
	} {
		got := Decide(with(pairedPrimary(), c.set...)).Switch
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
	if got := Decide(with(pairedStandby(), low)).Switch; got != "" {
		t.Errorf("a standby: %q", got)
	}
}

// Commits must not wait for a standby that is about to stop for lack of space, or that must not be
// promoted.
func TestSolo_WhenStandbyDiskIsUnfit(t *testing.T) {
	for name, c := range map[string]struct {
		disk Disk
		why  string // "": commits may wait for it
	}{
		"well":        {Disk{Roomy: true}, ""},
		"nearly full": {Disk{Low: true}, ""},
		"full":        {Disk{Low: true, Full: true}, "disk is full"},
		"failing":     {Disk{Failing: true}, "is not writable"},
		"damaged":     {Disk{Damage: scope.Files}, "damaged"},
	} {
		sick := func(in *Input) { in.Peer.Disk = c.disk }
		s := Decide(with(pairedPrimary(), sick)).Raft
		if solo := s.Command.Kind == record.Solo; solo != (c.why != "") || !strings.Contains(s.Why, c.why) {
			t.Errorf("%s: rule %q proposes %q: %s", name, s.Rule, s.Command.Kind, s.Why)
		}
		s = Decide(with(joiningPrimary(), sick)).Raft
		if pairs := s.Command.Kind == record.Pair; pairs != (c.why == "") {
			t.Errorf("%s: rule %q proposes %q", name, s.Rule, s.Command.Kind)
		}
		if c.why != "" && !strings.Contains(strings.Join(NotArmed(with(joiningPrimary(), sick)), "; "), c.why) {
			t.Errorf("%s: it is not reported", name)
		}
		old := func(in *Input) { in.Peer.Age = timing.Silence + 1 }
		if s := Decide(with(pairedPrimary(), sick, old)).Raft; strings.Contains(s.Why, "wait for the standby: ") {
			t.Errorf("%s: it acts on an old report of the standby", name)
		}
	}
}

// The primary is gone, but this node's disk refuses writes or its data are damaged. A wrong
// response is worse than none.
func TestTakeOver_NotWithUnfitDisk(t *testing.T) {
	if s := Decide(primarySilent()).Raft; s.Command.Kind != record.Promote {
		t.Fatalf("rule %q: a healthy node does not take over", s.Rule)
	}
	for name, disk := range map[string]Disk{"failing": {Failing: true}, "damaged": {Damage: scope.Files}} {
		s := Decide(with(primarySilent(), func(in *Input) { in.Local.Disk = disk })).Raft
		if s.Command.Kind == record.Promote {
			t.Errorf("%s: rule %q promotes it", name, s.Rule)
		}
	}
	full := func(in *Input) { in.Local.Disk = Disk{Low: true, Full: true} }
	if s := Decide(with(primarySilent(), full)).Raft; s.Command.Kind != record.Promote {
		t.Errorf("a full disk: rule %q, and reads go unanswered", s.Rule)
	}
}

// Damaged data are replaced as soon as the record excludes them, and not before.
func TestRejoin_ClonesDamagedData(t *testing.T) {
	damaged := func(in *Input) { in.Local.Disk.Damage = scope.Files }
	if s := Decide(with(pairedStandby(), damaged)).Postgres; s.Action != None {
		t.Errorf("recorded in sync, and rule %q wants %s", s.Rule, s.Action)
	}
	s := Decide(with(oldPrimary(), damaged)).Postgres
	if s.Action != Clone || !strings.Contains(s.Why, "data here is damaged") {
		t.Errorf("rule %q wants %s: %s", s.Rule, s.Action, s.Why)
	}
	if s := Decide(with(soloPrimary(), damaged)); s.Postgres.Action != None || s.Closed != "" {
		t.Errorf("the only node that has everything: rule %q wants %s, closed %q", s.Postgres.Rule,
			s.Postgres.Action, s.Closed)
	}
}
