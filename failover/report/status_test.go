package report

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/failover/datanode/nodetest"
	"kineshim/failover/decide"
	"kineshim/failover/gate"
	"kineshim/failover/state"
	"kineshim/internal/damage"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/internal/record/recordtest"
	"kineshim/postgres"
	pb "kineshim/proto"
	"kineshim/status/checks/checkstest"
	"kineshim/status/words"
)

func statusOf(f nodetest.Node) *pb.StatusResponse { return Status(f.Node, f.View()) }
func stateOf(f nodetest.Node) *pb.NodeState       { return NodeState(f.Node, f.View()) }

// Without a leader, a standby must not advise waiting for a failover that can't happen,
// nor mistake a cluster whose record it can't confirm for a new one.
func TestStatus_StandbyWithoutMajorityGivesAdvice(t *testing.T) {
	data := postgres.DataState{Exists: true, Complete: true, SystemID: 7, Timeline: 2}
	paused := recordtest.After(record.Command{Kind: record.Pair, By: "a", Node: "b", Timeline: 2},
		record.Command{Kind: record.Pause, By: "a"})
	for name, c := range map[string]struct {
		rec  *record.Record
		data postgres.DataState
		raft state.RaftStatus
		want []string
	}{
		"before there is a cluster": {&record.Record{}, postgres.DataState{}, state.RaftStatus{},
			[]string{"not initialized"}},
		"no contact since the start": {&record.Record{}, data, state.RaftStatus{},
			[]string{"no majority"}},
		"no contact since the start, except with the witness": {&record.Record{}, data,
			state.RaftStatus{Probes: map[string]state.Probe{"w": {Reachable: true, Hears: []string{"a", "b"}}}},
			[]string{"the witness hears it"}},
		"the primary is lost": {recordtest.Paired(), data, state.RaftStatus{LeaderName: "b"},
			[]string{"wait for the failover"}},
		"the only one with all writes": {recordtest.Solo(), data, state.RaftStatus{LeaderName: "b"},
			[]string{"a is not reachable", "b may lack acknowledged writes"}},
		"failover is paused": {paused, data, state.RaftStatus{LeaderName: "b"},
			[]string{"a is not reachable", "shimctl resume"}},
		"and the witness is refused too": {recordtest.Paired(), data,
			state.RaftStatus{Apart: map[string]string{"w": "it was wiped"}},
			[]string{"w: it was wiped", "failover needs the witness"}},
		"both others are lost": {recordtest.Paired(), data, state.RaftStatus{}, []string{"no majority"}},
	} {
		t.Run(name, func(t *testing.T) {
			f := nodetest.New("b", c.rec)
			f.S.Postgres.Data = c.data
			f.Store.Raft = c.raft
			got := strings.Join(statusOf(f).GetNotArmed(), "; ")
			for _, w := range c.want {
				if !strings.Contains(got, w) {
					t.Errorf("it reports %q, want %q", got, w)
				}
			}
			if comes := c.raft.LeaderName == "b" && c.rec.Paired() && !c.rec.Paused; strings.Contains(got,
				"wait for the failover") != comes {
				t.Errorf("it reports %q, and a failover will come: %v", got, comes)
			}
		})
	}
}

func TestSoloSince_ShowsOnlyTheCurrentReasonAsPast(t *testing.T) {
	solo := record.Event{Kind: record.Solo, Epoch: 2, AtUnixMilli: 1e12, Why: "the standby has been silent for 1s"}
	const clause = ", because a began to serve without it at 2001-09-09 01:46:40 UTC " +
		"(the reason then: the standby has been silent for 1s)"

	for name, c := range map[string]struct {
		history []record.Event
		want    string
	}{
		"solo":              {[]record.Event{solo}, clause},
		"paused afterwards": {[]record.Event{solo, {Kind: record.Pause, Epoch: 2}}, clause},
		"paired afterwards": {[]record.Event{solo, {Kind: record.Pair, Epoch: 2}, {Kind: record.Replace, Epoch: 2}}, ""},
		"an earlier epoch":  {[]record.Event{{Kind: record.Solo, Epoch: 1}}, ""},
	} {
		if got := soloSince(&record.Record{Primary: "a", Epoch: 2, History: c.history}); got != c.want {
			t.Errorf("%s: soloSince() = %q, want %q", name, got, c.want)
		}
	}
}

func TestStatus_WarnsAboutUnrenewedCertificate(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()
	for _, tc := range []struct {
		health string
		left   time.Duration
		want   string
	}{
		{"ok", 100 * day, "ok"},
		{"ok", 29 * day, "its certificate expires on "},
		{"not streaming", 29 * day, "not streaming; its certificate expires on "},
		{"silent for 3s", -day, "silent for 3s; its certificate expired on "},
	} {
		got := withCertificate(tc.health, pki.Validity{NotBefore: now.Add(tc.left - 365*day), NotAfter: now.Add(tc.left)},
			now)
		if !strings.HasPrefix(got, tc.want) || tc.want == "ok" && got != "ok" {
			t.Errorf("%v left: %q", tc.left, got)
		}
	}
	if got := withCertificate("ok", pki.Validity{}, now); got != "ok" {
		t.Errorf("a certificate that was not seen: %q", got)
	}
}

// A node's report about its disk reaches the other node's decisions, and the operator.
func TestStatus_DiskTroubleReachesPeerAndOperator(t *testing.T) {
	f := nodetest.New("a", recordtest.Paired())
	f.Receive(&pb.NodeState{Node: "b", Role: "standby", DiskTrouble: "its disk is full: 3 MB free of 3000",
		DiskLow: true, DiskFull: true}, time.Now())
	in := f.View().In
	if d := in.Peer.Disk; !d.Low || !d.Full || d.Roomy || d.Failing || d.Damage != damage.None {
		t.Errorf("received as %+v", d)
	}
	for _, n := range statusOf(f).GetNodes() {
		if n.GetName() == "b" && n.GetHealth() != "not streaming; its disk is full: 3 MB free of 3000" {
			t.Errorf("the operator reads: %q", n.GetHealth())
		}
	}
	f.S.Postgres.Data.Damage = damage.Verdict{{Scope: damage.Files}}
	if s := stateOf(f); !s.GetDataDamaged() || s.GetDiskTrouble() != damagedText {
		t.Errorf("it reports: damaged %v, %q", s.GetDataDamaged(), s.GetDiskTrouble())
	}
}

func TestStatus_ShowsMembersVersions(t *testing.T) {
	f := nodetest.New("a", recordtest.After(record.Command{Kind: record.Raise, By: "a", Level: 2}))
	f.Store.Raft = state.RaftStatus{Leader: true, LeaderName: "a", Apart: map[string]string{"w": "refused"},
		Programs: map[string]record.Program{"a": {Version: "v2", Level: 2}, "b": {Version: "v2", Level: 2}, "w": {Level: 1}}}
	st := statusOf(f)
	a, w := st.Nodes[0], st.Nodes[2]
	if st.Level != 2 || a.Version != "v2" || a.Level != 2 || w.Version != "" || w.Level != 1 ||
		!strings.Contains(w.Health, "too old") {
		t.Errorf("level %d, %v, %v", st.Level, a, w)
	}
	if why := strings.Join(st.NotArmed, "; "); st.Armed || !strings.Contains(why, "w runs an older version") ||
		strings.Contains(why, "b runs") {
		t.Errorf("armed: %t, %s", st.Armed, why)
	}
}

func TestStatus_ShowsBothNodesVIPs(t *testing.T) {
	f := nodetest.New("a", recordtest.Paired())
	f.VIPs = func() []*pb.VipState { return []*pb.VipState{{Address: "192.0.2.50", Held: true}} }
	f.Receive(&pb.NodeState{Node: "b", Vips: []*pb.VipState{{Address: "192.0.2.50", Mac: "02:00:00:00:00:0b"}}},
		time.Time{})
	st := statusOf(f)
	if v := st.Nodes[0].State.Vips; len(v) != 1 || !v[0].Held {
		t.Errorf("a: %v", v)
	}
	if v := st.Nodes[1].State.Vips; len(v) != 1 || v[0].Mac != "02:00:00:00:00:0b" {
		t.Errorf("b: %v", v)
	}
}

// The other node keeps its route to this one while forwarded requests are being answered. The gate
// refuses new requests.
func TestNodeState_DrainingGateCountsAsOpen(t *testing.T) {
	f := nodetest.New("a", recordtest.Paired()).Serving(1)
	f.Store.SetLease(time.Second)
	s, alive := gate.Token{Epoch: 1, Generation: 3}, &nodetest.Sentinel{}
	f.S.Primary.Session.Engine = true
	f.Gate.Begin(s, alive)
	f.Gate.Open()
	reportsOpen := func() bool { return stateOf(f).GateOpen }
	f.S.Requests.SwitchTo = "b"
	f.Gate.Close("switching over to b")
	if _, err := f.Gate.Enter(); err == nil {
		t.Fatal("a request begins")
	}
	if !reportsOpen() {
		t.Error("reported as closed while requests are in progress")
	}
	f.Store.SetLease(0)
	if reportsOpen() {
		t.Error("reported as open although no answer can be given")
	}
	f.Store.SetLease(time.Second)
	f.S.Requests.SwitchTo = ""
	if reportsOpen() {
		t.Error("a gate that is closed for another reason counts as open")
	}
	f.S.Requests.SwitchTo, f.S.Primary.Session.Engine = "b", false
	if reportsOpen() {
		t.Error("reported as open although the engine has stopped")
	}
	alive.Dead.Store(true)
	if f.S.Primary.Session.Engine = true; reportsOpen() {
		t.Error("reported as open although the session has ended")
	}
}

func TestNodeState_ReportsStaleCollations(t *testing.T) {
	f := nodetest.New("b", recordtest.FailedOver())
	f.CollationChanged = func() bool { return true }
	if !stateOf(f).GetCollationChanged() {
		t.Error("the other server isn't told")
	}
}

// A server that was off while it was replaced only sees that the others have another CA.
func TestStatus_DisownedServerClaimsNoOutage(t *testing.T) {
	f := nodetest.New("b", recordtest.Solo())
	f.Store.Raft.Apart = map[string]string{"a": "a-1 answers under another CA"}
	f.Store.Raft.Exclusions = map[string]healthcode.Exclusion{"a": healthcode.Disowned}
	r := checkstest.Report(statusOf(f))
	text := strings.Join(slices.Concat([]string{words.Headline(r)}, r.Why(), r.Do()), "\n")
	if !strings.HasPrefix(text, "b has probably been replaced") || !strings.Contains(text, "node replace b") ||
		strings.Contains(text, "--alone") || strings.Contains(text, "bring it back") {
		t.Error(text)
	}
}

func TestStatus_DoesNotRepeatWitnessName(t *testing.T) {
	f := nodetest.New("a", recordtest.Solo())
	f.S.Witness, f.Store.Raft.Leader = "witness", true
	if why := decide.NotArmed(&f.View().In); !slices.Contains(why, "the witness is not reachable") {
		t.Errorf("%q", why)
	}
}

// After a restart, an old primary may hear from the new one before it receives the new record.
func TestStatus_ReplacedPrimaryIsNotArmed(t *testing.T) {
	f := nodetest.New("a", recordtest.Paired())
	f.Receive(&pb.NodeState{Node: "b", Role: string(decide.Primary), Epoch: 2, GateOpen: true}, time.Time{})

	if st := statusOf(f); st.Armed || !st.Serving {
		t.Errorf("armed = %v, serving = %v; want it served by b, and not armed", st.Armed, st.Serving)
	}
}
