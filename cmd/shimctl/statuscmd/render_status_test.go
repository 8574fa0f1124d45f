package statuscmd

import (
	"path/filepath"
	"strings"
	"testing"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/internal/health/appstatus"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
	"kineshim/status/checks/checkstest"
	"kineshim/status/healthtest"
)

// TestRenderStatus_Golden compares what an operator reads in each situation with testdata/*.txt.
func TestRenderStatus_Golden(t *testing.T) {
	for name, st := range map[string]*proto.StatusResponse{
		"armed":    Paired(),
		"cloning":  Cloning(),
		"orphaned": Variant(Orphaned, func(st *proto.StatusResponse) { st.Nodes[1].State.DataComplete = true }),
		"applications": Variant(Paired, func(st *proto.StatusResponse) {
			st.Conditions = proto.Conditions(healthtest.Passed("a", "b", "w"))
			st.Applications = proto.Applications(appstatus.Applications{Watched: true, Rows: []appstatus.Application{
				{Name: "shop/db", State: appstatus.AppUp, On: []string{"a"}, Needs: []string{"a"}},
				{Name: "shop/web", State: appstatus.AppNotReady, On: []string{"b"}},
			}})
		}),
		"backup": Variant(Paired, func(st *proto.StatusResponse) {
			st.Backup = &proto.BackupStatus{Destination: "s3://shop/c7", StoredRevision: 9,
				Verified: "2026-01-02T03:00:05+01:00"}
		}),
		"backup-retrying": Variant(Paired, func(st *proto.StatusResponse) {
			st.Backup = &proto.BackupStatus{Destination: "/mnt/nas", StoredRevision: 9, UnstoredMs: 185_000,
				Error: "put: disk full\nclose: disk full"}
		}),
		"paused": Variant(Paired, func(st *proto.StatusResponse) {
			st.Armed, st.Paused = false, true
		}),
		"witness-lost": Variant(Paired, func(st *proto.StatusResponse) {
			st.Mode, st.InSync, st.Armed, st.NotArmed = "solo", []string{"a"}, false, []string{"the witness w is not heard"}
			st.Nodes[0].State.LeaseLeftMs = 0
			st.Nodes[1].InSync = false
			w := st.Nodes[2]
			w.Reachable, w.HeardMs, w.Health = false, 65_000, "unreachable"
		}),
		"switchover": Variant(Paired, func(st *proto.StatusResponse) {
			st.Armed, st.Busy, st.NotArmed = false, "switchover to b", []string{"a switchover is in progress"}
			st.Nodes[0].State.WantsRelief, st.Nodes[0].State.ReliefReason = true, "the disk is nearly full"
		}),
		"uninitialised": {
			ClusterId: "c-7f3a", Node: "a", Mode: "uninitialised", NotArmed: []string{"no majority has been reached yet"},
			Nodes: []*proto.NodeStatus{
				{Name: "a", Role: "data", Self: true, Reachable: true, Health: "ok",
					State: &proto.NodeState{Role: "absent", GateReason: "not initialized"}},
				{Name: "b", Role: "data", HeardMs: -1},
				{Name: "w", Role: "witness", HeardMs: -1},
			}},
		"both-others-lost": Variant(Paired, func(st *proto.StatusResponse) {
			st.Serving, st.Armed, st.Leader, st.Node = false, false, "", "b"
			st.NotArmed = []string{"no majority: neither a nor w is heard"}
			a, b, w := st.Nodes[0], st.Nodes[1], st.Nodes[2]
			a.Self, a.Reachable, a.HeardMs, a.Health = false, false, 12_300, ""
			b.Self, b.State.DataComplete = true, true
			w.Reachable, w.HeardMs, w.Health = false, -1, ""
		}),
		"witness-replaced": Variant(Paired, func(st *proto.StatusResponse) {
			st.Mode, st.InSync, st.Armed, st.NotArmed = "solo", []string{"a"}, false, []string{"the witness w is not reachable"}
			st.Nodes[1].InSync = false
			w := st.Nodes[2]
			w.Exclusion = string(healthcode.NotJoined)
			w.Reachable, w.HeardMs, w.Health = false, -1,
				"re-enrolled as w-7bd340ab, it has not joined yet. If certificates were renewed since, "+
					"it must be re-enrolled: on the primary's machine, run shimctl witness replace"
		}),
		"standby-wiped": Variant(Paired, func(st *proto.StatusResponse) {
			st.Mode, st.InSync, st.Armed, st.NotArmed = "solo", []string{"a"}, false, []string{"the standby b is not reachable"}
			b := st.Nodes[1]
			b.Exclusion = string(healthcode.Refused)
			b.Reachable, b.HeardMs, b.InSync, b.Health = false, 65_000, false,
				"b has lost its log; it must be re-enrolled: on the primary's machine, run shimctl node replace b"
		}),
		"standby-failed": Variant(Cloning, func(st *proto.StatusResponse) {
			const why = "could not write to pg_wal: no space left on device"
			st.NotArmed = []string{"PostgreSQL on the standby b does not run"}
			b := st.Nodes[1]
			b.Health = "stopped: " + why
			b.State.Role, b.State.RoleReason, b.State.GateReason, b.State.Progress = "stopped", why, "a is the primary", nil
		}),
	} {
		t.Run(name, func(t *testing.T) {
			st := checkstest.WithReport(st)
			text := renderStatus(st, 80, false)
			for line := range strings.SplitSeq(text, "\n") {
				if len(line) > 80 {
					t.Errorf("too long: %s", line)
				}
			}
			_, wide, _ := strings.Cut(renderStatus(st, 0, true), "\nNODE")
			CompareFile(t, filepath.Join("testdata", name+".txt"), text+"\n--- with --wide:\nNODE"+wide)
		})
	}
}

func TestRenderStatus_SynchronousInSoloMode(t *testing.T) {
	st := &proto.StatusResponse{Mode: proto.ModeSolo, Primary: "a", InSync: []string{"a"},
		Nodes: []*proto.NodeStatus{{Name: "a", Role: "data"}, {Name: "b", Role: "data"}}}
	const says = "commits still wait for b"
	if line := renderStatus(st, 0, true); strings.Contains(line, says) {
		t.Errorf("asynchronous: %s", line)
	}
	st.Synchronous = true
	if line := renderStatus(st, 0, true); !strings.Contains(line, says) {
		t.Errorf("synchronous: %s", line)
	}
	st.Mode, st.InSync = proto.ModePaired, []string{"a", "b"}
	if line := renderStatus(st, 0, true); strings.Contains(line, says) {
		t.Errorf("paired: %s", line)
	}
}

func TestRenderStatus_UnknownOutcomes(t *testing.T) {
	const words = "outcome unknown to the client"
	if text := renderStatus(Paired(), 0, true); strings.Contains(text, words) {
		t.Errorf("without any:\n%s", text)
	}
	st := Variant(Paired, func(st *proto.StatusResponse) { st.Nodes[1].State.UnknownOutcomes = 3 })
	if text := renderStatus(st, 0, false); strings.Contains(text, words) {
		t.Errorf("without --wide:\n%s", text)
	}
	text := renderStatus(st, 0, true)
	if !strings.Contains(text, "b: writes with an "+words+" since startup: 3") {
		t.Errorf("with 3:\n%s", text)
	}
}

func TestRenderStatus_KeepsAnOutagesReasonsForWide(t *testing.T) {
	const last = "the last reason"
	st := Orphaned()
	st.NotArmed = []string{"first", "second", "third", last}
	st = checkstest.WithReport(st)
	for _, columns := range []int{0, 80} {
		if text := renderStatus(st, columns, false); strings.Contains(text, last) || !strings.Contains(text, "--wide") {
			t.Error(text)
		}
		if text := renderStatus(st, columns, true); !strings.Contains(text, last) {
			t.Error(text)
		}
	}
}
