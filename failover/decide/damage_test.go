package decide

import (
	"strings"
	"testing"
	"time"

	"kineshim/internal/damage/scope"
	"kineshim/internal/record"

	"pgregory.net/rapid"
)

// cannotServe is b after it took over at 1000 and was promoted, and then found its keys damaged.
func cannotServe() *Input {
	in := newPrimary()
	setRecord(in, after(*in.Record, timelineOf("b", 3, 1000)))
	in.Local.TookOverAt, in.Local.Disk.Damage = 1000, scope.Keys
	return in
}

// fallbackOfDisowned is a, elected and frozen, after b has disowned its epoch and fallen silent.
func fallbackOfDisowned() *Input {
	in := oldPrimary()
	leads(in)
	setRecord(in, after(failedOver(), Decide(cannotServe()).Raft.Command))
	in.Peer = Peer{Age: time.Minute, Silent: time.Minute}
	in.Local.UpFor = time.Minute
	return in
}

var damageCases = []ruleCase{
	{
		rule: RuleBehindStandby, name: "paired", in: pairedPrimary, action: Stop, why: "standby has more WAL",
		set: func(in *Input) { in.Local.StandbyAhead = true },
		not: map[string]func(*Input){
			"the standby isn't ahead":        func(in *Input) { in.Local.StandbyAhead = false },
			"commits don't wait for it":      func(in *Input) { setRecord(in, soloRecord()); in.Local.Proven = false },
			"PostgreSQL here isn't promoted": func(in *Input) { in.Local.Role = Standby },
		},
	},
	{
		rule: "stop-damaged", name: "solo", in: soloPrimary, action: Stop, why: "keys here are damaged",
		set: func(in *Input) { in.Local.Disk.Damage, in.Local.Engine = scope.Keys, false },
		not: map[string]func(*Input){
			"the keys in memory are right":    func(in *Input) { in.Local.Engine = true },
			"only other pages are damaged":    func(in *Input) { in.Local.Disk.Damage = scope.Files },
			"an operator accepts the loss":    func(in *Input) { in.Request.AcceptLoss = true },
			"a switchover is sending its WAL": func(in *Input) { in.Request.SwitchTo = "b" },
		},
	},
	{
		rule: RuleDisown, name: "damaged keys", in: cannotServe, action: Propose, kind: record.Promote, why: "can't serve",
		not: map[string]func(*Input){
			"it has served":             func(in *Input) { in.Local.Served = true },
			"another process took over": func(in *Input) { in.Local.TookOverAt = 0 },
			"its data is intact":        func(in *Input) { in.Local.Disk.Damage = scope.None },
			"its engine runs":           func(in *Input) { in.Local.Engine = true },
			"it doesn't lead":           func(in *Input) { in.Raft = Raft{} },
			"it began many timelines":   func(in *Input) { in.Local.MarkerTimeline = 2 + record.DisownedTimelines },
			"the other node lacked writes": func(in *Input) {
				setRecord(in, after(soloRecord(), forceOf("b"), timelineOf("b", 3, 1000)))
			},
			"it has disowned the epoch": func(in *Input) { in.Record = fallbackOfDisowned().Record },
		},
	},
	{
		rule: RuleDisown, name: "the engine doesn't load", in: cannotServe, action: Propose, kind: record.Promote,
		why: "can't serve",
		set: func(in *Input) { in.Local.Disk.Damage, in.Local.SetupFailingFor = scope.None, time.Minute },
		not: map[string]func(*Input){"it has failed only once": func(in *Input) { in.Local.SetupFailingFor = ms }},
	},
}

func TestFallback_AfterDisownedEpochNeedsAllTheWAL(t *testing.T) {
	if s := Decide(fallbackOfDisowned()).Raft; s.Command.Kind != record.Force {
		t.Errorf("with all the WAL: rule %q proposes %q", s.Rule, s.Command.Kind)
	}
	if s := Decide(with(fallbackOfDisowned(), func(in *Input) { in.Local.LSN = 999 })).Raft; s.Action == Propose {
		t.Errorf("with less WAL than the other node took over with: rule %q proposes %q", s.Rule, s.Command.Kind)
	}
}

func TestPromotion_WaitsForTheCheck(t *testing.T) {
	for name, base := range map[string]func() *Input{
		"takeover": primarySilent, "restart": restartedPrimary, "committed promotion": promoted,
	} {
		proceeds := func(change func(*Input)) bool {
			p := Decide(with(base(), change))
			return p.Raft.Command.Kind == record.Promote || p.Postgres.Action == Promote
		}
		if !proceeds(nil) {
			t.Errorf("%s: it doesn't proceed with a checked table", name)
		}
		if proceeds(func(in *Input) { in.Local.Checked = false }) {
			t.Errorf("%s: it proceeds before the check", name)
		}
		if proceeds(func(in *Input) { in.Local.Disk.Damage = scope.Keys }) {
			t.Errorf("%s: it proceeds with damaged keys", name)
		}
		if !proceeds(func(in *Input) { in.Local.Disk.Damage = scope.Applications }) {
			t.Errorf("%s: an application's damaged table keeps the only copy from serving", name)
		}
	}
}

func TestRestart_WithDamagedKeysServesOnlyIfTheLossIsAccepted(t *testing.T) {
	in := with(restartedPrimary(), func(in *Input) { in.Local.Disk.Damage = scope.Keys })
	if p := Decide(in); p.Raft.Action == Propose || !strings.Contains(p.Closed, "damaged") {
		t.Errorf("rule %q; closed: %q", p.Raft.Rule, p.Closed)
	}
	in.Request.AcceptLoss = true
	if s := Decide(in).Raft; s.Command.Kind != record.Promote {
		t.Errorf("with the loss accepted: rule %q", s.Rule)
	}
}

func TestRejoin_NeverReplacesDataWithAWorseCopy(t *testing.T) {
	for name, worse := range map[string]func(*Input){
		"damaged":          func(in *Input) { in.Peer.Disk.Damage = scope.Files },
		"has never served": func(in *Input) { in.Peer.GateOpen = false },
	} {
		diverged := func(in *Input) { in.Local.LSN, in.Local.Disk.Damage = 1200, scope.Keys }
		if s := Decide(with(oldPrimary(), diverged, worse)).Postgres; s.Action == Clone || s.Action == Rewind {
			t.Errorf("the primary is %s, and rule %q wants %s", name, s.Rule, s.Action)
		}
	}
	damaged := func(in *Input) { in.Peer.Disk.Damage = scope.Files }
	if s := Decide(with(blankStandby(), damaged)).Postgres; s.Action != Clone {
		t.Errorf("a standby without data doesn't clone a damaged primary: rule %q", s.Rule)
	}
}

func TestRejoin_WhileTheRepairIsDelayed(t *testing.T) {
	for damage, want := range map[scope.Scope]bool{scope.Applications: true, scope.Files: false} {
		diverged := func(in *Input) { in.Local.LSN, in.Local.Disk.Damage, in.Peer.DelaysRepair = 1200, damage, true }
		if s := Decide(with(oldPrimary(), diverged)).Postgres; s.Action == Clone || (s.Action == Rewind) != want {
			t.Errorf("with damaged %s, rule %q wants %s", damage, s.Rule, s.Action)
		}
	}
}

// checkDamage is part of TestDecide_SafeForRandomInputs.
func checkDamage(t *rapid.T, in *Input, p Plan) {
	l := &in.Local
	wrong := l.Disk.Damage == scope.Keys && !in.Request.AcceptLoss
	switch a := p.Postgres.Action; {
	case (a == Promote || a == StartEngine) && (wrong || l.Disowned):
		t.Errorf("%s with damaged keys, or in a disowned epoch: %+v", a, l)
	case a == Clone || a == Rewind:
		hasData := l.Role != Absent && l.Role != Broken
		if !in.Peer.GateOpen || hasData && in.Peer.Disk.Damage > scope.Applications || a == Rewind && l.MayOutdoPeer {
			t.Errorf("%s of %s data from %+v", a, l.Role, in.Peer)
		}
	}
	if p.Raft.Rule == RuleDisown && l.Served {
		t.Error("it disowns an epoch in which it has served")
	}
	if p.Closed == "" && l.Disowned {
		t.Error("open in a disowned epoch")
	}
}
