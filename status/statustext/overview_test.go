package statustext_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	pb "kineshim/proto"
	"kineshim/status/checks/checkstest"
	"kineshim/status/statustext"
	"kineshim/status/words"
)

const address = "192.0.2.50"

// armedStatus is that of the primary a, which holds the virtual address.
func armedStatus() *pb.StatusResponse {
	server := func(name, role string) *pb.NodeStatus {
		return &pb.NodeStatus{Name: name, Self: name == "a", Reachable: true, InSync: true, State: &pb.NodeState{
			Role: role, Vips: []*pb.VipState{{Address: address, Held: name == "a"}},
			Integrity: &pb.Integrity{VerifiedUnixMilli: time.Now().UnixMilli()},
		}}
	}
	return &pb.StatusResponse{Node: "a", Primary: "a", Serving: true, Armed: true, InSync: []string{"a", "b"},
		Nodes: []*pb.NodeStatus{
			server("a", "primary"), server("b", "standby"), {Name: "w", Role: pb.WitnessRole, Reachable: true},
		}}
}

func TestOverview_HeadlineNamesAddressWithoutHolder(t *testing.T) {
	for name, c := range map[string]struct {
		onPrimary []*pb.VipState
		named     int
	}{
		"held":                  {[]*pb.VipState{{Address: address, Held: true}}, 0},
		"held, with a conflict": {[]*pb.VipState{{Address: address, Held: true, Problem: "conflict"}}, 0},
		"moving":                {[]*pb.VipState{{Address: address}}, 0},
		"moved by a hook":       {[]*pb.VipState{{Address: address, HookOnly: true, Problem: "no hook"}}, 0},
		"no interface":          {[]*pb.VipState{{Address: address, Problem: "no interface"}}, 1},
		"not configured":        {nil, 1},
	} {
		for _, armed := range []bool{true, false} {
			st := armedStatus()
			st.Armed, st.Nodes[0].State.Vips = armed, c.onPrimary

			report := checkstest.Report(st)
			for _, headline := range []string{words.Headline(report), statustext.Overview(st, report).Headline} {
				if strings.Count(strings.ToLower(headline), "the virtual address ") != c.named {
					t.Errorf("%s: the headline is %q, want the address %d times", name, headline, c.named)
				}
			}
		}
	}
}

func TestOverview_StandbyWithoutAddressStillTakesOver(t *testing.T) {
	for name, c := range map[string]struct {
		need      string
		notArmed  []string
		takesOver bool
	}{
		"only the address": {pb.NeedVIP, []string{"a problem"}, true},
		"also paused":      {pb.NeedVIP, []string{"paused", "a problem"}, false},
		"another need":     {"witness_link", []string{"a problem"}, false},
	} {
		st := armedStatus()
		st.Armed, st.NotArmed = false, c.notArmed
		st.Nodes[1].State.TakeoverProblems = []*pb.TakeoverProblem{{Need: c.need, Why: "a problem"}}

		report := checkstest.Report(st)
		for _, text := range []string{words.Headline(report), statustext.Overview(st, report).IfLost[0].Text} {
			if strings.Contains(text, "b takes over") != c.takesOver {
				t.Errorf("%s: %q, want a takeover: %v", name, text, c.takesOver)
			}
		}
	}
}

func TestOverview_ShowsOnlyCurrentDisks(t *testing.T) {
	st := armedStatus()
	st.Nodes[0].State.DiskFreeBytes, st.Nodes[0].State.DiskTotalBytes = 30<<30, 40<<30
	st.Nodes[1].State.DiskFreeBytes, st.Nodes[1].State.DiskTotalBytes = 1<<29, 10<<30

	for _, reachable := range []bool{true, false} {
		st.Armed, st.Nodes[1].Reachable = reachable, reachable
		lines := statustext.Overview(st, checkstest.Report(st)).Details.Internals
		if !slices.Contains(lines, "a: 30.0 of 40.0 GiB free") ||
			slices.Contains(lines, "b: 0.5 of 10.0 GiB free") != reachable {
			t.Errorf("b is reachable: %v; internals = %q", reachable, lines)
		}
	}
}

// The page is sent again whenever its JSON changes.
func TestOverview_JSONIgnoresWrites(t *testing.T) {
	encode := func(writes uint64) string {
		st := armedStatus()
		st.Backup = &pb.BackupStatus{StoredRevision: int64(writes), UnstoredMs: int64(writes)}
		for _, n := range st.Nodes[:2] {
			n.LagKnown, n.LagBytes = true, writes
			n.State.Integrity = nil
			n.State.FlushLsn, n.State.LeaseLeftMs = writes, int64(writes)
			n.State.DiskFreeBytes, n.State.DiskTotalBytes = 30<<30+writes, 40<<30
		}

		encoded, err := json.Marshal(statustext.Overview(st, checkstest.Report(st)))
		if err != nil {
			t.Fatal(err)
		}
		return string(encoded)
	}

	if before, after := encode(1), encode(5000); before != after {
		t.Errorf("the overview has changed from\n%s\nto\n%s", before, after)
	}
}
