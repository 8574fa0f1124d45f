package decide

import (
	"testing"
	"time"

	"kineshim/internal/record"
)

var members = []record.Member{
	{Name: "a", ServerID: "a-1", Role: record.Data},
	{Name: "b", ServerID: "b-1", Role: record.Data},
	{Name: "w", ServerID: "w-1", Role: record.Witness},
}

const (
	systemID = 7
	ms       = time.Millisecond
)

// after applies commands to a record, each in its current epoch. It panics if one is refused.
func after(r record.Record, commands ...record.Command) record.Record {
	for _, c := range commands {
		c.Epoch = r.Epoch
		next, err := r.Apply(c)
		if err != nil {
			panic(err)
		}
		r = next
	}
	return r
}

func initOf(node string) record.Command {
	return record.Command{Kind: record.Init, By: node, Node: node, ClusterID: "c", SystemID: systemID, Members: members}
}

func timelineOf(node string, timeline uint32, at record.LSN) record.Command {
	return record.Command{Kind: record.Timeline, By: node, Timeline: timeline, SwitchLSN: at}
}

func pairOf(primary, standby string, timeline uint32) record.Command {
	return record.Command{Kind: record.Pair, By: primary, Node: standby, Timeline: timeline}
}

func promotionOf(node string, timeline uint32) record.Command {
	return record.Command{Kind: record.Promote, By: node, Node: node, Timeline: timeline}
}

func forceOf(node string) record.Command {
	return record.Command{Kind: record.Force, By: node, Node: node}
}

// soloRecord has a serving epoch 1 alone, on timeline 2, which began at 100.
func soloRecord() record.Record {
	return after(record.Record{}, initOf("a"), timelineOf("a", 2, 100))
}

// pairedRecord has a serving epoch 1 on timeline 2, with b in sync.
func pairedRecord() record.Record { return after(soloRecord(), pairOf("a", "b", 2)) }

// failedOver has b serving epoch 2 alone, on timeline 3, which left timeline 2 at 1000.
func failedOver() record.Record {
	return after(pairedRecord(), promotionOf("b", 2), timelineOf("b", 3, 1000))
}

// migrated has b serving epoch 2 with a new database, 9, on which a has no timeline.
func migrated() record.Record {
	return after(pairedRecord(), record.Command{Kind: record.Raise, By: "a", Level: 2},
		record.Command{Kind: record.Migrate, By: "a", Node: "b", ServerID: "b-1", SystemID: 9})
}

func paused(r record.Record) record.Record {
	return after(r, record.Command{Kind: record.Pause, By: "a"})
}

var timing = Timing{Silence: 500 * ms, ReplicationStall: time.Second, WitnessLostAfter: 10 * time.Second,
	RestartWait: 20 * time.Second}

// newInput is a node that knows nothing yet about its PostgreSQL, its peer and Raft.
func newInput(self, other string, r record.Record) *Input {
	return &Input{
		Self: self, Other: other, Witness: "w", Founder: self == "a", Record: &r, Timing: timing,
		Raft: Raft{WitnessHeard: Never, OtherHeard: Never}, Peer: Peer{Age: Never, Silent: 50 * ms},
	}
}

func leads(in *Input) {
	in.Confirmed = true
	in.Raft = Raft{Leader: true, Barrier: true, LeaseLeft: 300 * ms, WitnessHeard: 50 * ms, WitnessSilent: 50 * ms,
		OtherHeard: 50 * ms, OtherSilent: 50 * ms,
		WitnessFollowed: 50 * ms, OtherFollowed: 50 * ms, LeadsFor: time.Minute}
}

// pairedPrimary is a, healthy and leading, with its standby in sync.
func pairedPrimary() *Input {
	in := newInput("a", "b", pairedRecord())
	leads(in)
	in.Local = Local{
		Role: Primary, SystemID: systemID, Timeline: 2, LSN: 1000, MarkerEpoch: 1, MarkerTimeline: 2, PromotedEpoch: 1,
		PromotedLSN: 100,
		Served:      true, Session: true, EpochCommitted: true, Engine: true, StandbyStreams: true, Proven: true, Slot: true,
		Checked: true,
	}
	in.Peer = Peer{
		Age: 50 * ms, Silent: 50 * ms, SinceLeader: true, Epoch: 1, Role: Standby, Timeline: 2, SystemID: systemID,
		DataComplete: true, Streaming: true,
	}
	return in
}

// soloPrimary is a, healthy and leading without a standby, so kineshim acknowledges its commits.
func soloPrimary() *Input {
	in := pairedPrimary()
	setRecord(in, soloRecord())
	in.Local.Solo, in.Local.Proven, in.Local.StandbyStreams, in.Local.StandbyStalled = true, false, false, time.Minute
	in.Peer = Peer{Age: Never, Silent: time.Minute}
	return in
}

// joiningPrimary is a in solo, with a standby that keeps up and for which commits have been shown
// to wait.
func joiningPrimary() *Input {
	in := pairedPrimary()
	setRecord(in, soloRecord())
	return in
}

// pairedStandby is b, healthy and following a.
func pairedStandby() *Input {
	in := newInput("b", "a", pairedRecord())
	in.Local = Local{Role: Standby, SystemID: systemID, Timeline: 2, LSN: 1000, Streaming: true, Checked: true}
	in.Peer = Peer{
		Age: 50 * ms, Silent: 50 * ms, Epoch: 1, Role: Primary, Timeline: 2, SystemID: systemID,
		DataComplete: true, GateOpen: true,
	}
	return in
}

// leadingStandby is b in sync and just elected, with its WAL frozen. It has asked a since, and a is
// healthy.
func leadingStandby() *Input {
	in := pairedStandby()
	leads(in)
	in.Local.Frozen, in.Local.Streaming, in.Local.NotStreaming = true, false, 100*ms
	in.Peer.SinceLeader = true
	return in
}

// primarySilent is b in sync, leading and frozen, while a is silent.
func primarySilent() *Input {
	in := leadingStandby()
	in.Peer.Age, in.Peer.Silent, in.Peer.SinceLeader = 600*ms, 600*ms, false
	return in
}

// promoted is b after its promotion in epoch 2 was committed, but before PostgreSQL is promoted.
func promoted() *Input {
	in := primarySilent()
	setRecord(in, after(pairedRecord(), promotionOf("b", 2)))
	return in
}

// newPrimary is b in epoch 2. Its PostgreSQL has just been promoted to timeline 3, which the record
// doesn't have yet.
func newPrimary() *Input {
	in := promoted()
	l := &in.Local
	l.Role, l.Frozen, l.Timeline, l.MarkerEpoch, l.MarkerTimeline, l.PromotedEpoch, l.PromotedLSN = Primary, false, 3,
		2, 3, 2, 1000
	l.LSN, l.StandbyStalled = 1001, 1
	return in
}

// oldPrimary is a after b has taken over: its PostgreSQL runs as a frozen standby, and b serves.
func oldPrimary() *Input {
	in := newInput("a", "b", failedOver())
	in.Local = Local{Role: Standby, SystemID: systemID, Timeline: 2, LSN: 1000, MarkerEpoch: 1, MarkerTimeline: 2,
		Frozen: true, NotStreaming: time.Second, Checked: true}
	in.Peer = Peer{Age: 50 * ms, Silent: 50 * ms, Epoch: 2, Role: Primary, Timeline: 3, SystemID: systemID,
		DataComplete: true, GateOpen: true}
	return in
}

// restartedPrimary is a after a restart of its process: the record names it, PostgreSQL runs as a
// standby, and it leads.
func restartedPrimary() *Input {
	in := newInput("a", "b", soloRecord())
	leads(in)
	in.Local = Local{Role: Standby, SystemID: systemID, Timeline: 2, LSN: 1000, MarkerEpoch: 1, MarkerTimeline: 2,
		Frozen: true, Checked: true}
	return in
}

// freshFounder is a on its first start, elected.
func freshFounder() *Input {
	in := newInput("a", "b", record.Record{})
	leads(in)
	in.Local = Local{Role: Absent, DownFor: time.Second}
	return in
}

// freshOther is b on its first start.
func freshOther() *Input {
	in := newInput("b", "a", record.Record{})
	in.Local = Local{Role: Absent, DownFor: time.Second}
	in.Peer = Peer{Age: 50 * ms, Silent: 50 * ms, Role: Absent}
	return in
}

// blankStandby is b without data, while a serves alone.
func blankStandby() *Input {
	in := pairedStandby()
	setRecord(in, soloRecord())
	in.Local = Local{Role: Absent, DownFor: time.Minute}
	return in
}

func setRecord(in *Input, r record.Record) { in.Record = &r }

// with applies changes to an input in order, ignoring nil.
func with(in *Input, changes ...func(*Input)) *Input {
	for _, c := range changes {
		if c != nil {
			c(in)
		}
	}
	return in
}

func TestDecide_HealthyClusterDoesNothing(t *testing.T) {
	for name, in := range map[string]*Input{
		"paired primary":           pairedPrimary(),
		"paired standby":           pairedStandby(),
		"solo primary":             soloPrimary(),
		"standby outside the set":  with(pairedStandby(), func(in *Input) { setRecord(in, soloRecord()) }),
		"uninitialised other node": freshOther(),
		"primary whose witness is lost": with(joiningPrimary(), func(in *Input) {
			in.Raft.WitnessHeard, in.Raft.WitnessSilent = time.Minute, time.Minute
		}),
	} {
		t.Run(name, func(t *testing.T) {
			p := Decide(in)
			for table, s := range map[string]Step{"postgres": p.Postgres, "sync": p.Sync, "raft": p.Raft} {
				if s.Action != None {
					t.Errorf("%s: rule %s wants %s: %s", table, s.Rule, s.Action, s.Why)
				}
			}
			if wantOpen := in.isPrimary(); wantOpen != (p.Closed == "") {
				t.Errorf("Closed = %q", p.Closed)
			}
			if p.Relief != "" {
				t.Errorf("Relief = %q", p.Relief)
			}
		})
	}
}
