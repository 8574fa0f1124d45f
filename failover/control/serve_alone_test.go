package control

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/datanode/nodetest"
	"kineshim/failover/state"
	"kineshim/internal/record"
	"kineshim/internal/record/recordtest"
	"kineshim/postgres"
	pb "kineshim/proto"
)

// fakeSoleMember has a record on its disk, and remembers the one passed to GoAlone.
type fakeSoleMember struct {
	rec record.Record
	// committed is the record that is known to be committed, if that isn't rec.
	committed *record.Record
	gone      *record.Record
	err       error
	verdict   *pb.Verdict
	survivor  string
	doubt     error
}

func (l *fakeSoleMember) LastRecord() (record.Record, error) { return l.rec, nil }
func (l *fakeSoleMember) CommittedRecord() (record.Record, error) {
	if l.committed != nil {
		return *l.committed, nil
	}
	return l.rec, nil
}
func (l *fakeSoleMember) Verdict() *pb.Verdict         { return l.verdict }
func (l *fakeSoleMember) Survivor() (string, error)    { return l.survivor, l.doubt }
func (l *fakeSoleMember) Address(member string) string { return member + ":1" }
func (l *fakeSoleMember) GoAlone(r record.Record) error {
	if l.err == nil {
		l.gone = &r
	}
	return l.err
}

// intactWAL is a PostgreSQL that can replay all its WAL.
type intactWAL struct{ datanode.Postgres }

func (intactWAL) CheckWAL(context.Context) error { return nil }

// lastStanding is b, a healthy standby that has had no leader for a while, and whose last record is
// rec.
func lastStanding(t *testing.T, rec *record.Record) (nodetest.Node, Server, *fakeSoleMember) {
	t.Helper()
	f := nodetest.New("b", &record.Record{}) // after a restart, Raft has applied nothing
	f.S.Leadership.LeaderSeenAt = time.Now().Add(-2 * aloneAfter)
	f.S.Postgres.Data = postgres.DataState{Exists: true, Complete: true, SystemID: 7, Timeline: 2, MinRecovery: 100}
	f.Postgres = intactWAL{f.Postgres}
	l := &fakeSoleMember{rec: *rec}
	return f, Server{Node: f.Node, SoleMember: l, Enroller: enroller{}}, l
}

func TestPreviewAlone_ReportsPossibleLoss(t *testing.T) {
	heard := func(f nodetest.Node, s *pb.NodeState) {
		f.S.Peer = state.Peer{Last: s, At: time.Now().Add(-time.Minute), CaughtUpAt: time.Now().Add(-2 * time.Minute)}
	}
	for name, tc := range map[string]struct {
		rec                       *record.Record
		heard                     *pb.NodeState
		safe, known, loses, timed bool
	}{
		"in sync, and heard until the others were lost": {recordtest.Paired(),
			&pb.NodeState{Epoch: 1, Role: "primary", FlushLsn: 100}, true, true, false, false},
		"in sync, but was down itself": {recordtest.Paired(), nil, false, false, false, false},
		"behind, the primary was heard": {recordtest.Solo(),
			&pb.NodeState{Epoch: 1, Role: "primary", FlushLsn: 4096}, false, true, true, true},
		"behind, the primary was never heard": {recordtest.Solo(), nil, false, false, false, false},
		"behind, the primary was heard in another epoch": {recordtest.Solo(),
			&pb.NodeState{Epoch: 9, Role: "primary", FlushLsn: 4096}, false, false, false, false},
		"the solo primary itself": {recordtest.FailedOver(), nil, true, false, false, false},
		"the solo primary, overruled since": {recordtest.FailedOver(), &pb.NodeState{Epoch: 3}, false, false,
			false, false},
	} {
		t.Run(name, func(t *testing.T) {
			f, s, _ := lastStanding(t, tc.rec)
			if tc.heard != nil {
				heard(f, tc.heard)
			}
			p, err := s.PreviewAlone(t.Context(), nil)
			if err != nil || !p.Possible || p.Confirm == "" {
				t.Fatalf("%v, %v", p, err)
			}
			if p.Safe != tc.safe || p.LossKnown != tc.known || (p.LossBytes > 0) != tc.loses || (p.LossMs > 0) != tc.timed ||
				(p.OtherSilentMs >= 0) != (tc.heard != nil) {
				t.Errorf("%v", p)
			}
			if len(p.Others) != 2 || p.Others[0].Address != "a:1" {
				t.Errorf("members to shut down: %v", p.Others)
			}
		})
	}
}

func TestPreviewAlone_UnknownWALIsNotSafe(t *testing.T) {
	for name, change := range map[string]func(nodetest.Node){
		"PostgreSQL is down":       func(f nodetest.Node) { f.Postgres = f.Postgres.(intactWAL).Postgres },
		"PostgreSQL has restarted": func(f nodetest.Node) { f.S.PostgresStarted(time.Now()) },
	} {
		f, s, _ := lastStanding(t, recordtest.Paired())
		f.S.Peer = state.Peer{Last: &pb.NodeState{Epoch: 1, Role: "primary", FlushLsn: 100}, At: time.Now().Add(-time.Minute)}
		change(f)

		if p, err := s.PreviewAlone(t.Context(), nil); err != nil || !p.Possible || p.Safe {
			t.Errorf("%s: PreviewAlone() = %v, %v; want it to need --force", name, p, err)
		}
	}
}

// b tried to change who is in sync, and was cut off or the others were lost. That entry is only on
// its disk, and the others may have continued.
func TestServeAlone_SafeOnlyWithCommittedRecord(t *testing.T) {
	solo := func(r *record.Record) *record.Record {
		next, err := r.Apply(record.Command{Kind: record.Solo, Epoch: r.Epoch, By: r.Primary})
		if err != nil {
			t.Fatal(err)
		}
		return &next
	}
	promoted := recordtest.After(record.Command{Kind: record.Pair, By: "a", Node: "b", Timeline: 2},
		record.Command{Kind: record.Promote, By: "b", Node: "b", Timeline: 2})
	alone := recordtest.FailedOver()
	paired, err := alone.Apply(record.Command{Kind: record.Pair, Epoch: alone.Epoch, By: "b", Node: "a",
		Timeline: alone.Timeline})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name              string
		committed, newest *record.Record
		safe              bool
	}{
		{"proposed to go solo", &paired, solo(&paired), false},
		{"proposed its own promotion", recordtest.Paired(), promoted, false},
		{"proposed to pair", alone, &paired, false},
		{"solo, for certain", alone, alone, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			f, s, l := lastStanding(t, c.newest)
			l.committed = c.committed
			f.S.Peer = state.Peer{Last: &pb.NodeState{Epoch: 1}, At: time.Now().Add(-time.Minute)}
			p, err := s.PreviewAlone(t.Context(), nil)
			if err != nil || !p.Possible || p.Safe != c.safe || !slices.Equal(p.InSync, c.committed.InSync) {
				t.Fatalf("%v, %v", p, err)
			}
			r, err := s.ServeAlone(t.Context(), &pb.ServeAloneRequest{Confirm: p.Confirm})
			if err != nil || r.Done != c.safe {
				t.Errorf("without --force: %v, %v", r, err)
			}
		})
	}
}

func TestServeAlone_Refusals(t *testing.T) {
	for name, tc := range map[string]struct {
		spoil func(nodetest.Node, *fakeSoleMember)
		why   string
	}{
		"void, and the other is not": {func(f nodetest.Node, l *fakeSoleMember) {
			f.Store.Raft.Void, l.verdict, l.survivor = "it was wiped", &pb.Verdict{Breach: "wiped"}, "a-1"
		}, "shimctl node replace b"},
		"replaced while it was off": {func(_ nodetest.Node, l *fakeSoleMember) {
			l.doubt = errors.New("a-2 answers at a:1, as a member of this cluster")
		}, "a-2 answers at a:1, as a member of this cluster. If the cluster serves without b, remove that machine"},
		"void, and something answers": {func(f nodetest.Node, l *fakeSoleMember) {
			f.Store.Raft.Void, l.verdict, l.doubt = "it was wiped", &pb.Verdict{Breach: "wiped"},
				errors.New("something answers at a:1")
		}, "If no other server is serving, stop the process at that address"},
		"never in a cluster": {func(_ nodetest.Node, l *fakeSoleMember) { l.rec = record.Record{} }, "no cluster record"},
		"the witness leads": {func(f nodetest.Node, _ *fakeSoleMember) {
			f.Store.Raft.LeaderName = "w"
		}, "no member has to be declared lost"},
		"it leads itself": {func(f nodetest.Node, _ *fakeSoleMember) {
			f.Store.Raft.Leader = true
		}, "no member has to be declared lost"},
		"a leader was just seen": {func(f nodetest.Node, _ *fakeSoleMember) {
			f.S.Leadership.LeaderSeenAt = time.Now()
		}, "until a moment ago"},
		"no data": {func(f nodetest.Node, _ *fakeSoleMember) {
			f.S.Postgres.Data.Exists = false
		}, "no complete copy"},
		"half a copy": {func(f nodetest.Node, _ *fakeSoleMember) {
			f.S.Postgres.Data.Complete = false
		}, "no complete copy"},
		"another database": {func(f nodetest.Node, _ *fakeSoleMember) {
			f.S.Postgres.Data.SystemID = 8
		}, "not the cluster's"},
		"the other one is serving": {func(f nodetest.Node, _ *fakeSoleMember) {
			f.S.Peer = state.Peer{Last: &pb.NodeState{GateOpen: true}, At: time.Now()}
		}, "alive and serving"},
		"it is alone already": {func(_ nodetest.Node, l *fakeSoleMember) {
			r, err := l.rec.Apply(record.Command{Kind: record.Alone, Epoch: l.rec.Epoch, By: "b", Node: "b", ServerID: "b-2"})
			if err != nil {
				t.Fatal(err)
			}
			l.rec = r
		}, "already the only member"},
	} {
		t.Run(name, func(t *testing.T) {
			f, s, l := lastStanding(t, recordtest.FailedOver())
			tc.spoil(f, l)
			p, err := s.PreviewAlone(t.Context(), nil)
			if err != nil || p.Possible || !strings.Contains(p.Reason, tc.why) {
				t.Errorf("%v, %v", p, err)
			}
			if r, err := s.ServeAlone(t.Context(), &pb.ServeAloneRequest{Confirm: p.Confirm, Force: true}); err != nil ||
				r.Done || l.gone != nil {
				t.Errorf("%v, %v", r, err)
			}
		})
	}
}

func TestServeAlone_RequiresConfirmationAndForce(t *testing.T) {
	_, s, l := lastStanding(t, recordtest.Solo())
	p, err := s.PreviewAlone(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	for name, q := range map[string]*pb.ServeAloneRequest{
		"no confirmation": {Force: true}, "another confirmation": {Confirm: "x", Force: true},
		"no force": {Confirm: p.Confirm},
	} {
		if r, err := s.ServeAlone(t.Context(), q); err != nil || r.Done || l.gone != nil {
			t.Errorf("%s: %v, %v", name, r, err)
		}
	}
	l.err = errors.New("disk full")
	if r, err := s.ServeAlone(t.Context(), &pb.ServeAloneRequest{Confirm: p.Confirm, Force: true}); err == nil {
		t.Errorf("%v", r)
	}
	l.err = nil
	r, err := s.ServeAlone(t.Context(), &pb.ServeAloneRequest{Confirm: p.Confirm, Force: true, Operator: "anna"})
	if err != nil || !r.Done || l.gone == nil || r.Epoch != 2 {
		t.Fatalf("%v, %v", r, err)
	}
	last := l.gone.History[len(l.gone.History)-1]
	if l.gone.Primary != "b" || l.gone.GenerationID != "b-new" || last.Kind != record.Alone || last.AtUnixMilli == 0 ||
		last.Why != "by anna, though it may lack acknowledged writes" {
		t.Errorf("%+v", l.gone)
	}
}

// The cluster has moved to the new database that b has created. The others are lost before b has
// moved it into place.
func TestServeAlone_BeforeNewDatabaseIsAdopted(t *testing.T) {
	raise := record.Command{Kind: record.Raise, By: "a", Level: 2}
	moved := recordtest.After(raise, record.Command{Kind: record.Migrate, By: "a", Node: "b", ServerID: "b-1",
		SystemID: 9})
	for name, data := range map[string]postgres.DataState{
		"a standby's":   {Exists: true, Complete: true, SystemID: 7},
		"none":          {},
		"half replaced": {Exists: true, SystemID: 9},
	} {
		f, s, l := lastStanding(t, moved)
		f.S.Postgres.Data, f.S.Postgres.Successor = data, 9
		p, err := s.PreviewAlone(t.Context(), nil)
		if err != nil || !p.Possible || !p.Safe {
			t.Errorf("%s: %v, %v", name, p, err)
			continue
		}
		if r, err := s.ServeAlone(t.Context(), &pb.ServeAloneRequest{Confirm: p.Confirm}); err != nil || !r.Done ||
			l.gone.SystemID != 9 {
			t.Errorf("%s: %v, %v", name, r, err)
		}
	}
}

// No member is left that could replace a void node. It needs --force, regardless of which nodes its
// record lists as in sync.
func TestServeAlone_VoidNodeRequiresForce(t *testing.T) {
	only, err := recordtest.FailedOver().Apply(record.Command{Kind: record.Alone, Epoch: recordtest.FailedOver().Epoch,
		By: "b", Node: "b", ServerID: "b-2"})
	if err != nil {
		t.Fatal(err)
	}
	for name, rec := range map[string]*record.Record{"the solo primary": recordtest.FailedOver(),
		"the only member of a cluster that was superseded": &only} {
		t.Run(name, func(t *testing.T) {
			f, s, l := lastStanding(t, rec)
			f.Store.Raft.Void, l.verdict = "given up", &pb.Verdict{Breach: "superseded", By: "a-2", Why: "given up",
				AtUnixMilli: 7}
			p, err := s.PreviewAlone(t.Context(), nil)
			if err != nil || !p.Possible || p.Safe || p.Verdict.GetBy() != "a-2" {
				t.Fatalf("%v, %v", p, err)
			}
			if r, err := s.ServeAlone(t.Context(), &pb.ServeAloneRequest{Confirm: p.Confirm}); err != nil || r.Done {
				t.Errorf("without --force: %v, %v", r, err)
			}
			l.verdict = &pb.Verdict{Breach: "superseded", By: "a-3", Why: "given up", AtUnixMilli: 8}
			if r, err := s.ServeAlone(t.Context(), &pb.ServeAloneRequest{Confirm: p.Confirm, Force: true}); err != nil ||
				r.Done {
				t.Errorf("with the confirmation of another verdict: %v, %v", r, err)
			}
			if p, err = s.PreviewAlone(t.Context(), nil); err != nil {
				t.Fatal(err)
			}
			r, err := s.ServeAlone(t.Context(), &pb.ServeAloneRequest{Confirm: p.Confirm, Force: true, Operator: "anna"})
			if err != nil || !r.Done {
				t.Fatalf("%v, %v", r, err)
			}
			if why := l.gone.History[len(l.gone.History)-1].Why; !strings.Contains(why, "declared void by a-3 (superseded)") {
				t.Error(why)
			}
		})
	}
}
