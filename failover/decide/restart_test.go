package decide

import (
	"strings"
	"testing"
	"time"

	"kineshim/internal/damage/scope"
	"kineshim/internal/record"
)

// provisionalRecord has a in epoch 2, which is provisional, with b as its fallback.
func provisionalRecord() record.Record {
	c := promotionOf("a", 2)
	c.Why = record.NoteProvisional
	return after(pairedRecord(), c)
}

// afterPowerCut is a, paired and just elected. Both nodes' PostgreSQL have restarted with the same
// WAL.
func afterPowerCut() *Input {
	in := restartedPrimary()
	setRecord(in, pairedRecord())
	in.Local.UnverifiedSinceStart, in.Local.UpFor = true, time.Second
	in.Peer = pairedPrimary().Peer
	in.Peer.Streaming, in.WAL = false, HasAllWAL
	return in
}

// provisionalPrimary is a, promoted in its provisional epoch, with a running engine.
func provisionalPrimary() *Input {
	in := pairedPrimary()
	setRecord(in, provisionalRecord())
	l := &in.Local
	l.Timeline, l.MarkerEpoch, l.MarkerTimeline, l.PromotedEpoch, l.PromotedLSN = 3, 2, 3, 2, 1000
	l.Served, l.Solo, l.StandbyStreams, l.StandbyStalled = false, true, false, 1
	in.Peer.Epoch, in.Peer.Streaming = 2, false
	return in
}

func otherUnreachable(in *Input) {
	in.Peer, in.Raft.OtherHeard = Peer{Age: Never, Silent: time.Minute}, Never
	in.WAL = WALUnknown
}

func waited(d time.Duration) func(*Input) { return func(in *Input) { in.Local.UpFor = d } }

var restartCases = []ruleCase{
	{
		rule: "restart-unresponsive", name: "a standby", in: pairedStandby, action: Stop, why: "doesn't answer",
		set: func(in *Input) { in.Local.UnresponsiveFor = UnresponsiveLimit + 1 },
		not: map[string]func(*Input){
			"its disk may only have stalled": func(in *Input) { in.Local.UnresponsiveFor = UnresponsiveLimit },
			"it is the primary":              func(in *Input) { in.Local.Role = Primary },
		},
	},
	{
		rule: "rebuild-by-clone", name: "the data directory must be kept", in: oldPrimary, action: Clone, why: "set aside",
		set: func(in *Input) { in.Local.LSN, in.Local.KeepData = 1001, true },
		not: map[string]func(*Input){"all its writes were saved": func(in *Input) { in.Local.KeepData = false }},
	},
	{
		rule: "record-timeline", name: "provisional", in: provisionalPrimary, action: Propose, kind: record.Timeline,
		why: "timeline 3",
		not: map[string]func(*Input){"the engine doesn't run": func(in *Input) { in.Local.Engine = false }},
	},
	{
		rule: "relieve", name: "provisional, and the table can't be loaded", in: provisionalPrimary, action: HandOver,
		to: "b", why: "failing to load",
		set: func(in *Input) { in.Local.Engine, in.Local.SetupFailingFor = false, writesFailingAfter+1 },
		not: map[string]func(*Input){
			"it has only just failed":  func(in *Input) { in.Local.SetupFailingFor = time.Second },
			"there is no fallback":     func(in *Input) { setRecord(in, after(pairedRecord(), promotionOf("a", 2))) },
			"the fallback is damaged":  func(in *Input) { in.Peer.Disk.Damage = scope.Files },
			"the fallback is outdated": func(in *Input) { in.Peer.Timeline = 1 },
		},
	},
	{
		rule: "take-over", name: "as the fallback", in: primarySilent, action: Propose, kind: record.Force, why: WhySilent,
		set: func(in *Input) { setRecord(in, provisionalRecord()) },
		not: map[string]func(*Input){
			"the primary may have served": func(in *Input) {
				setRecord(in,
					after(provisionalRecord(), timelineOf("a", 3, 1000)))
			},
			"it is on an older timeline": func(in *Input) { in.Local.Timeline = 1 },
		},
	},
	{
		rule: "hand-back-unreachable", name: "only the witness hears the primary", in: primarySilent, action: HandOver,
		to: "w", why: "may not take over",
		set: func(in *Input) {
			setRecord(in, soloRecord())
			in.Raft.OtherHeard, in.Raft.WitnessHearsOther = Never, true
		},
		not: map[string]func(*Input){
			"no voter hears it":             func(in *Input) { in.Raft.WitnessHearsOther = false },
			"it may have died a moment ago": func(in *Input) { in.Raft.LeadsFor = time.Second },
			"this node may take over":       func(in *Input) { setRecord(in, pairedRecord()) },
			"an operator forces this node":  func(in *Input) { in.Request.Force = true },
		},
	},
	{
		rule: "hand-back-unreachable", name: "paused, and only its voter answers", in: primarySilent, action: HandOver,
		to: "a", why: "may not take over",
		set: func(in *Input) { setRecord(in, paused(pairedRecord())) },
		not: map[string]func(*Input){"its voter is silent too": func(in *Input) { in.Raft.OtherHeard = Never }},
	},
}

func TestRestart_WaitsYieldsOrNotesTheRisk(t *testing.T) {
	const waits, yields = "waits", "yields"
	const verified, unverified = record.NoteProvisional, record.NoteUnverified + record.NoteProvisional
	starting := func(in *Input) { in.Peer.Role, in.WAL = Stopped, WALUnknown }
	solo := func(in *Input) { setRecord(in, soloRecord()) }
	ahead := func(in *Input) { in.WAL = LacksWAL }
	unknown := func(in *Input) { in.WAL = WALUnknown }
	hangs := func(in *Input) { in.Peer.PositionPending, in.WAL = true, WALUnknown }
	damaged := func(in *Input) { in.Peer.Disk.Damage = scope.Files }
	absent := func(in *Input) { in.Peer.Role = Absent }
	failsToStart := func(in *Input) { in.Peer.CannotStart = true }
	pause := func(in *Input) { setRecord(in, paused(*in.Record)) }
	for name, c := range map[string]struct {
		set  []func(*Input)
		want string // the promotion's notes, or what it does instead
	}{
		"same WAL":                      {nil, verified},
		"standby ahead, and leaving":    {[]func(*Input){ahead, func(in *Input) { in.Peer.Leaving = true }}, waits},
		"standby one byte ahead":        {[]func(*Input){ahead}, yields},
		"standby ahead but damaged":     {[]func(*Input){ahead, damaged}, waits},
		"standby damaged too long":      {[]func(*Input){ahead, damaged, waited(timing.RestartWait)}, unverified},
		"standby without data":          {[]func(*Input){unknown, absent}, waits},
		"standby without data too long": {[]func(*Input){unknown, absent, waited(timing.RestartWait)}, unverified},
		"standby down":                  {[]func(*Input){otherUnreachable}, waits},
		"standby down too long":         {[]func(*Input){otherUnreachable, waited(timing.RestartWait)}, unverified},
		"standby hangs":                 {[]func(*Input){hangs, waited(timing.RestartWait)}, waits},
		"standby hangs too long":        {[]func(*Input){hangs, waited(time.Minute)}, unverified},
		"standby starting":              {[]func(*Input){starting, waited(timing.RestartWait)}, waits},
		"standby starting too long":     {[]func(*Input){starting, waited(time.Minute)}, unverified},
		"standby fails to start":        {[]func(*Input){starting, failsToStart}, waits},
		"standby keeps failing":         {[]func(*Input){starting, failsToStart, waited(timing.RestartWait)}, unverified},
		"standby falls silent late": {[]func(*Input){otherUnreachable, waited(2 * timing.RestartWait),
			func(in *Input) { in.Peer.Silent = time.Second }}, waits},
		"majority only just back": {[]func(*Input){otherUnreachable, waited(time.Hour),
			func(in *Input) { in.Raft.LeadsFor = ms }}, waits},
		"compared before the silence": {[]func(*Input){otherUnreachable,
			func(in *Input) { in.Local.UnverifiedSinceStart = false }}, verified},
		"paused, standby ahead":       {[]func(*Input){pause, ahead}, waits},
		"paused, half a record ahead": {[]func(*Input){pause, unknown, waited(timing.RestartWait)}, unverified},
		"solo, standby down":          {[]func(*Input){solo, otherUnreachable}, ""},
		"solo, standby hangs":         {[]func(*Input){solo, hangs}, ""},
		"solo, standby starting":      {[]func(*Input){solo, starting}, waits},
		"solo, standby ahead":         {[]func(*Input){solo, ahead}, record.NoteUnverified},
	} {
		p := Decide(with(afterPowerCut(), c.set...))
		got := strings.TrimPrefix(p.Raft.Command.Why, p.Raft.Why)
		switch p.Raft.Action {
		case None:
			got = waits
		case HandOver:
			got = yields
		}
		if got != c.want || p.Closed == "" {
			t.Errorf("%s: %q, want %q; the gate is closed because %q", name, got, c.want, p.Closed)
		}
	}
}

func TestRestart_StandbyWaitsForThePrimary(t *testing.T) {
	in := with(primarySilent(), otherUnreachable, func(in *Input) { in.Local.UnverifiedSinceStart = true })
	if p := Decide(in); p.Raft.Action != None || !strings.Contains(AwaitsOther(in), "waiting for a") {
		t.Fatalf("rule %q; it awaits %q", p.Raft.Rule, AwaitsOther(in))
	}
	why := Decide(with(in, waited(timing.RestartWait))).Raft.Command.Why
	if want := WhySilent + record.NoteUnverified + record.NoteProvisional; why != want {
		t.Errorf("after the wait: %q, want %q", why, want)
	}
}

// The wait counts from the election, so it would never end if the leadership moved back and forth.
func TestRestart_StandbyKeepsTheLeadershipWhileItWaits(t *testing.T) {
	in := leadingStandby()
	in.Local.UnverifiedSinceStart, in.Peer.Role, in.Peer.Relief = true, Standby, true
	in.Peer.PositionPending = true
	if s := Decide(in).Raft; s.Action != None {
		t.Fatalf("rule %q", s.Rule)
	}
	if c := Decide(with(in, waited(time.Minute))).Raft.Command; !strings.Contains(c.Why, record.NoteUnverified) {
		t.Errorf("after the wait: proposes %+v", c)
	}
}

// A primary whose PostgreSQL has hung reports its position before it withdraws its request for relief.
func TestRestart_LateAnswerWithMoreWALDoesNotEndTheWait(t *testing.T) {
	in := leadingStandby()
	in.Local.UnverifiedSinceStart, in.Peer.Relief, in.WAL = true, true, LacksWAL

	if s := Decide(with(in, waited(2*in.Timing.RestartWait))).Raft; s.Action != None {
		t.Errorf("during the wait: rule %q, want none", s.Rule)
	}
	if s := Decide(with(in, waited(startingWaits*in.Timing.RestartWait))).Raft; s.Rule != "take-over" {
		t.Errorf("after the wait: rule %q, want take-over", s.Rule)
	}
}

// The primary may have yielded because it has lost writes, so it must not become the fallback.
func TestRestart_StandbyWithMoreHasNoFallback(t *testing.T) {
	in := leadingStandby()
	in.Local.UnverifiedSinceStart, in.Peer.Role, in.WAL, in.Peer.Relief = true, Standby, HasAllWAL, true
	if c := Decide(in).Raft.Command; c.Kind != record.Promote || c.Why != WhyRelief {
		t.Errorf("proposes %+v", c)
	}
}

func TestProvisional_GateStaysClosedWithoutAMajority(t *testing.T) {
	in := provisionalPrimary()
	in.Raft = Raft{}
	if Decide(in).Closed == "" {
		t.Error("it serves, although the fallback may be taking over")
	}
}

func TestProvisional_BeginsOneTimelinePerEpoch(t *testing.T) {
	in := with(provisionalPrimary(), func(in *Input) {
		in.Local = Local{Role: Standby, SystemID: systemID, Timeline: 3, MarkerEpoch: 2, MarkerTimeline: 3, Frozen: true,
			Checked: true}
	})
	retry := Decide(in)
	if retry.Postgres.Action != None || retry.Raft.Rule != "restart-epoch" {
		t.Fatalf("after the first failure: postgres %q, raft %q, want a new epoch", retry.Postgres.Rule, retry.Raft.Rule)
	}

	setRecord(in, after(provisionalRecord(), retry.Raft.Command))
	in.Local.Timeline, in.Local.MarkerEpoch, in.Local.MarkerTimeline = 4, 3, 4
	if p := Decide(in); p.Postgres.Action != None || p.Raft.Rule != "relieve" {
		t.Errorf("with the fallback: postgres %q, raft %q", p.Postgres.Rule, p.Raft.Rule)
	}
	p := Decide(with(in, otherUnreachable))
	if p.Postgres.Action != None || !strings.HasSuffix(p.Raft.Command.Why, record.NoteProvisional) {
		t.Errorf("without it: postgres %q, raft %+v", p.Postgres.Rule, p.Raft)
	}
}

// The fallback may have writes that this node has lost.
func TestProvisional_UnverifiedEpochIsNotRetried(t *testing.T) {
	command := promotionOf("a", 2)
	command.Why = record.NoteUnverified + record.NoteProvisional

	in := provisionalPrimary()
	setRecord(in, after(pairedRecord(), command))
	in.Local = Local{Role: Standby, SystemID: systemID, Timeline: 3, MarkerEpoch: 2, MarkerTimeline: 3, Frozen: true,
		Checked: true}

	if rule := Decide(in).Raft.Rule; rule != "relieve" {
		t.Errorf("the rule is %q, want relieve", rule)
	}
}

func TestProvisional_IgnoresTheSwitchoverOfTheEpochBefore(t *testing.T) {
	in := provisionalPrimary()
	in.Request.SwitchTo, in.Request.Drained = in.Other, true
	in.Local.Engine, in.Raft.Leader = false, false

	if p := Decide(in); p.Relief != "" || p.Postgres.Action == Stop {
		t.Errorf("relief %q, postgres %q, want it to stay the primary", p.Relief, p.Postgres.Rule)
	}
}

func TestFallback_TooLateIsNotPromoted(t *testing.T) {
	fallback := forceOf("b")
	fallback.Why = record.NoteFallback
	in := promoted()
	setRecord(in, after(provisionalRecord(), fallback))
	if s := Decide(in).Postgres; s.Action != Promote {
		t.Fatalf("in time: rule %q", s.Rule)
	}
	setRecord(in, after(provisionalRecord(), timelineOf("a", 3, 1000), fallback))
	if p := Decide(in); p.Postgres.Action != None || p.Raft.Action != None || !strings.Contains(p.Closed, WhyMayLack) {
		t.Errorf("too late: %+v", p)
	}
}

func TestTakeover_ComparisonStopsOnlyAnUnverifiedStandby(t *testing.T) {
	for _, wal := range []Comparison{WALUnknown, HasAllWAL, LacksWAL} {
		for _, unverified := range []bool{false, true} {
			in := leadingStandby()
			in.Raft.OtherSilent, in.Peer.HeardFor, in.Local.UpFor = time.Hour, time.Hour, time.Hour
			in.WAL, in.Local.UnverifiedSinceStart = wal, unverified

			step := Decide(in).Raft
			if got, want := step.Rule == "take-over", !unverified || wal != LacksWAL; got != want {
				t.Errorf("WAL %v, unverified %v: takes over = %v; want %v", wal, unverified, got, want)
			}
			if got, want := step.Command.Notes().UnverifiedPromotion, unverified && wal == WALUnknown; got != want {
				t.Errorf("WAL %v, unverified %v: labeled = %v; want %v", wal, unverified, got, want)
			}
		}
	}
}
