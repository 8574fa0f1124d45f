package decide

import (
	"testing"
	"time"

	"kineshim/internal/record"
)

// A proposal to pair is committed, and its proposer is cut off before it learns that. If it then
// acted as solo, it would answer beside the promoted standby.
func TestPrimary_ActsAsPairedBeforeProposing(t *testing.T) {
	in := joiningPrimary()
	if s := Decide(in).Raft; s.Command.Kind != record.Pair {
		t.Fatalf("rule %s proposes %q", s.Rule, s.Command.Kind)
	}
	in.Pairing = true // set before the proposal is sent

	// It is cut off, the standby stalls, and the lease expires.
	in.Raft = Raft{WitnessHeard: Never, OtherHeard: Never}
	in.Peer.Age, in.Peer.Silent = time.Minute, time.Minute
	in.Local.StandbyStreams, in.Local.StandbyStalled = false, time.Minute
	p := Decide(in)
	if p.Sync.Action == ConnectSolo || in.wantSolo() {
		t.Errorf("rule %s: commits would continue without the standby", p.Sync.Rule)
	}
	if in.mayResumeEpoch() {
		t.Error("a restarted PostgreSQL would serve without a majority")
	}
	// It leads again, and first finds out the outcome. Then solo is certain, and commits may continue.
	leads(in)
	if s := Decide(in).Raft; s.Action != Settle {
		t.Errorf("rule %s, want settle", s.Rule)
	}
	in.Pairing = false
	if s := Decide(in).Sync; s.Action != ConnectSolo {
		t.Errorf("solo is certain, and rule %q wants %q", s.Rule, s.Action)
	}
}

// The other direction: until solo is known to be committed, the cluster counts as paired.
func TestPrimary_ActsAsPairedUntilSoloIsCommitted(t *testing.T) {
	in := with(pairedPrimary(), func(in *Input) {
		in.Local.StandbyStreams, in.Local.StandbyStalled = false, 2*time.Second
		in.Peer.Age, in.Peer.Silent = 2*time.Second, 2*time.Second
	})
	p := Decide(in)
	if p.Raft.Command.Kind != record.Solo || p.Sync.Action != None {
		t.Fatalf("raft rule %q, sync rule %q", p.Raft.Rule, p.Sync.Rule)
	}
	setRecord(in, after(*in.Record, p.Raft.Command))
	if s := Decide(in).Sync; s.Action != ConnectSolo {
		t.Errorf("solo is recorded, and rule %q wants %q", s.Rule, s.Action)
	}
}

// A standby's disk is replaced while the record has it in sync. It must not be promoted, and its
// data must not be replaced before the record excludes it.
func TestRebuild_OnlyWhileExcludedByTheRecord(t *testing.T) {
	for name, lose := range map[string]func(*Input){
		"gone":        func(in *Input) { in.Local = Local{Role: Absent, DownFor: time.Minute} },
		"half made":   func(in *Input) { in.Local = Local{Role: Broken, DownFor: time.Minute} },
		"other data":  func(in *Input) { in.Local.SystemID = 8 },
		"a tail":      func(in *Input) { in.Local.Timeline, in.Local.LSN = 1, 200 },
		"unstartable": func(in *Input) { in.Local.Role, in.Local.StartFailures = Stopped, 100 },
		"unfollowing": func(in *Input) { in.Local.Streaming, in.Local.NotStreaming = false, time.Hour },
		"foreign":     func(in *Input) { in.Local.MarkerEpoch, in.Local.MarkerTimeline = 1, 2 },
	} {
		in := with(pairedStandby(), lose)
		if s := Decide(in).Postgres; s.Action == Clone || s.Action == Rewind || s.Action == InitDB {
			t.Errorf("%s: %s while in sync", name, s.Action)
		}
		setRecord(in, soloRecord())
		if s := Decide(in).Postgres; s.Action != Clone && s.Action != Rewind {
			t.Errorf("%s: outside the in-sync set rule %q wants %q", name, s.Rule, s.Action)
		}
		// The same if the record already names it as primary, but it has not been promoted.
		setRecord(in, failedOver())
		if s := Decide(in).Postgres; s.Action == Clone || s.Action == Rewind || s.Action == InitDB {
			t.Errorf("%s: %s while it is the primary", name, s.Action)
		}
	}
}

// The founder returns without its data, before it has learned that there is a cluster. A new
// database would be mistaken for the cluster's.
func TestFounder_DoesNotInitializeTwice(t *testing.T) {
	in := newInput("a", "b", record.Record{})
	in.Local = Local{Role: Absent}
	if s := Decide(in).Postgres; s.Action != None {
		t.Errorf("rule %s wants %s before any contact with a majority", s.Rule, s.Action)
	}
	leads(in)
	setRecord(in, pairedRecord())
	if s := Decide(in).Postgres; s.Action != None {
		t.Errorf("rule %s wants %s of the recorded primary", s.Rule, s.Action)
	}
	in.Local.DownFor = startGrace + 1
	in.Peer = pairedPrimary().Peer
	if s := Decide(in).Raft; s.Action != HandOver || s.To != "b" {
		t.Errorf("rule %q wants %q: the standby, which has everything, is not asked to take over", s.Rule, s.Action)
	}
}

// The primary's disk is replaced, and the standby is lost before it has taken over. If the primary
// recorded solo, it would exclude the only node that has the data.
func TestPrimary_WithoutDataKeepsTheStandbyInSync(t *testing.T) {
	for name, lose := range map[string]func(*Input){
		"gone":          func(in *Input) { in.Local = Local{Role: Absent, DownFor: time.Minute} },
		"half made":     func(in *Input) { in.Local = Local{Role: Broken, DownFor: time.Minute} },
		"other data":    func(in *Input) { died(in); in.Local.Role, in.Local.Frozen, in.Local.SystemID = Standby, true, 8 },
		"an old image":  func(in *Input) { died(in); in.Local.Role, in.Local.Frozen, in.Local.Timeline = Standby, true, 1 },
		"an older copy": func(in *Input) { died(in); in.Local.Role, in.Local.Frozen, in.Local.LSN = Standby, true, 1 },
	} {
		in := with(pairedPrimary(), lose, func(in *Input) { in.Peer.Age, in.Peer.Silent = time.Minute, time.Minute })
		if s := Decide(in).Raft; s.Action == Propose {
			t.Errorf("%s: rule %s proposes %s", name, s.Rule, s.Command.Kind)
		}
	}
	// If its data exist and only PostgreSQL had to be restarted, it serves again, alone.
	in := with(pairedPrimary(), died, func(in *Input) {
		in.Local.Role, in.Local.Frozen = Standby, true
		in.Peer.Age, in.Peer.Silent = time.Minute, time.Minute
	})
	if s := Decide(in).Raft; s.Rule != "restart-epoch" {
		t.Errorf("rule %q", s.Rule)
	}
}

func TestPromotion_RequiresInSyncAndFrozen(t *testing.T) {
	in := with(primarySilent(), unfrozen)
	p := Decide(in)
	if p.Raft.Action != None || p.Postgres.Action != Freeze {
		t.Fatalf("unfrozen: raft %q, postgres %q", p.Raft.Rule, p.Postgres.Rule)
	}
	in.Local.Frozen = true
	p = Decide(in)
	if p.Raft.Command.Kind != record.Promote || p.Raft.Command.Node != "b" || p.Postgres.Action == Follow {
		t.Errorf("frozen: raft %+v, postgres %q", p.Raft, p.Postgres.Rule)
	}
	setRecord(in, soloRecord())
	if p = Decide(with(in, otherUnreachable)); p.Raft.Action != None {
		t.Errorf("outside the set, rule %q wants %q", p.Raft.Rule, p.Raft.Action)
	}
}

// A promotion's outcome was unknown when its proposer lost the leadership. It followed again, and
// then another leader committed the promotion. WAL must be frozen again, or PostgreSQL refuses the
// promotion forever.
func TestPromotion_CommittedLateFreezesAgain(t *testing.T) {
	in := with(promoted(), unfrozen)
	if p := Decide(in); p.Postgres.Action != Freeze {
		t.Fatalf("rule %q wants %q", p.Postgres.Rule, p.Postgres.Action)
	}
	in.Local.Frozen = true
	if p := Decide(in); p.Postgres.Action != Promote {
		t.Errorf("rule %q wants %q", p.Postgres.Rule, p.Postgres.Action)
	}
}

func TestSwitchover_ClosesTheGateFirst(t *testing.T) {
	in := with(pairedPrimary(), func(in *Input) { in.Request.SwitchTo = "b" })
	p := Decide(in)
	if p.Closed == "" || p.Raft.Action != None || p.Postgres.Action != Drain {
		t.Fatalf("a switchover begins: closed %q, raft %q, postgres %q", p.Closed, p.Raft.Rule, p.Postgres.Rule)
	}
	in.Request.Drained, in.Local.Engine = true, false
	if p = Decide(in); p.Closed == "" || p.Raft.Action != HandOver || p.Raft.To != "b" {
		t.Errorf("drained: closed %q, raft %q to %q", p.Closed, p.Raft.Rule, p.Raft.To)
	}
	// Whenever a paired primary offers its leadership to the standby as the next primary, its gate is closed.
	for name, set := range map[string]func(*Input){
		"died": died,
		"hung": func(in *Input) { in.Local.WritesFailingFor = time.Minute },
	} {
		if p := Decide(with(pairedPrimary(), set)); p.Raft.Rule != "relieve" || p.Closed == "" {
			t.Errorf("%s: rule %q, closed %q", name, p.Raft.Rule, p.Closed)
		}
	}
}

// If the standby were promoted while the old primary's PostgreSQL still ran, that could write WAL
// of its own, and the old primary could not follow without a rewind.
func TestSwitchover_StopsPostgresBeforePromotion(t *testing.T) {
	in := with(pairedPrimary(), drained)
	p := Decide(in)
	if p.Raft.Action != HandOver || p.Postgres.Action != None {
		t.Fatalf("drained: raft %q, postgres %q", p.Raft.Rule, p.Postgres.Rule)
	}
	in.Raft.Forfeited, in.Raft.LeaseLeft = true, 0
	if p = Decide(in); p.Postgres.Action != Stop || p.Closed == "" {
		t.Errorf("offered: postgres %q, closed %q", p.Postgres.Rule, p.Closed)
	}
	// It keeps asking for relief until there is a primary, even if its PostgreSQL starts again in
	// the meantime.
	for _, role := range []Role{Stopped, Standby} {
		died(in)
		in.Local.Role, in.Local.Frozen = role, role == Standby
		in.Raft = Raft{WitnessHeard: Never, OtherHeard: Never}
		if p = Decide(in); p.Relief != "switchover" {
			t.Errorf("%s: relief %q", role, p.Relief)
		}
	}
	// The standby has not taken over after all, and this node leads again. It serves in a new
	// epoch.
	leads(in)
	in.Request = OperatorRequest{}
	if p = Decide(in); p.Raft.Rule != "restart-epoch" {
		t.Errorf("no takeover: raft %q", p.Raft.Rule)
	}
}

// While a proposal's outcome is unknown, nothing is done that depends on it.
func TestProposal_UnknownOutcomeIsNotAFailure(t *testing.T) {
	// For a promotion: PostgreSQL isn't promoted, and the leadership isn't handed back.
	in := primarySilent()
	p := Decide(in)
	if p.Raft.Rule != "take-over" || p.Postgres.Action == Promote {
		t.Errorf("raft %q, postgres %q", p.Raft.Rule, p.Postgres.Rule)
	}
	first := p.Raft.Command
	// When it is proposed again, it is the same command in the same epoch, so the record accepts
	// only one.
	second := Decide(in).Raft.Command
	r := after(*in.Record, first)
	if _, err := r.Apply(second); err == nil {
		t.Error("the record takes the promotion twice")
	}
	// For solo, the primary continues as paired. For a pairing, it settles the outcome before
	// anything else.
	in = with(pairedPrimary(), func(in *Input) { in.Local.StandbyStalled = time.Minute })
	if p := Decide(in); p.Raft.Command.Kind != record.Solo || p.Sync.Action != None {
		t.Errorf("raft %q, sync %q", p.Raft.Rule, p.Sync.Rule)
	}
	in = with(joiningPrimary(), func(in *Input) { in.Pairing = true })
	if p := Decide(in); p.Raft.Action != Settle {
		t.Errorf("raft %q", p.Raft.Rule)
	}
}

func TestSolo_WithoutQuorumEndsWithTheProcess(t *testing.T) {
	alone := func(in *Input) {
		in.Raft, in.Peer = Raft{WitnessHeard: Never, OtherHeard: Never}, Peer{Age: Never, Silent: time.Hour}
	}
	in := with(soloPrimary(), alone)
	if p := Decide(in); p.Closed != "" || p.Postgres.Action != None {
		t.Errorf("the process keeps running: closed %q, rule %q", p.Closed, p.Postgres.Rule)
	}
	// If only its PostgreSQL restarts, it continues.
	in = with(restartedPrimary(), alone, func(in *Input) { in.Local.Served = true })
	if p := Decide(in); p.Postgres.Action != Promote {
		t.Errorf("PostgreSQL came back: rule %q wants %q", p.Postgres.Rule, p.Postgres.Action)
	}
	// If the process restarts, it asks a majority first.
	in = with(restartedPrimary(), alone, func(in *Input) { in.Confirmed, in.Local.Served = false, false })
	if p := Decide(in); p.Postgres.Action != None || p.Raft.Action != None || p.Closed == "" {
		t.Errorf("restarted, alone: postgres %q, raft %q, closed %q", p.Postgres.Rule, p.Raft.Rule, p.Closed)
	}
	// With a majority again, it begins a new epoch.
	leads(in)
	if p := Decide(in); p.Raft.Command.Kind != record.Promote {
		t.Errorf("restarted, with a majority: raft %q", p.Raft.Rule)
	}
}

// The primary's data were replaced by an older copy of the same timeline, which the record can't
// distinguish. The standby, in sync and reachable, has more WAL, so it takes over.
func TestPrimary_YieldsToStandbyWithMoreWAL(t *testing.T) {
	back := func(wal Comparison) *Input {
		return with(pairedPrimary(), died, func(in *Input) {
			in.Local.Role, in.Local.Frozen, in.WAL = Standby, true, wal
		})
	}
	for name, c := range map[string]struct {
		in   *Input
		rule string
	}{
		"older":   {back(LacksWAL), "relieve"},
		"as much": {back(HasAllWAL), "restart-epoch"},
		"older, and the standby is unreachable": {
			with(back(WALUnknown), func(in *Input) { in.Peer.Age, in.Peer.Silent = time.Minute, time.Minute }), "restart-epoch",
		},
	} {
		p := Decide(c.in)
		if p.Raft.Rule != c.rule {
			t.Errorf("%s: rule %q wants %q, not %q", name, p.Raft.Rule, p.Raft.Action, c.rule)
		}
	}
}
