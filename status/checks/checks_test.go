package checks

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	pb "kineshim/proto"
	"kineshim/status/collector"
	"kineshim/status/words"
)

func TestDatastore_FindsEachProblem(t *testing.T) {
	now := time.Now()
	type status = *pb.StatusResponse
	for name, c := range map[string]struct {
		change func(st status, b *pb.NodeState)
		want   string
		says   string
	}{
		"nothing": {func(status, *pb.NodeState) {}, "", "is armed"},
		"stalled": {func(st status, _ *pb.NodeState) { st.Armed, st.Nodes[0].State.WriteTrouble = false, "no commit" },
			"writes_stalled", "WRITES ARE STALLED"},
		"b is down": {func(st status, _ *pb.NodeState) { st.Armed, st.Nodes[1].Reachable = false, false },
			"failover_not_armed, member_unreachable (b)", "Cause: b is unreachable."},
		"b hasn't joined": {func(st status, _ *pb.NodeState) {
			st.Armed, st.Nodes[1].Reachable, st.Nodes[1].Exclusion = false, false, string(healthcode.NotJoined)
		}, "failover_not_armed, member_excluded (b)", "kineshim join"},
		"b is starting": {func(st status, b *pb.NodeState) { st.Armed, b.Role = false, "starting" },
			"failover_not_armed, postgres_not_ready (b)", "wait: PostgreSQL on b is starting"},
		"b's disk fails": {func(st status, b *pb.NodeState) { st.Armed, b.Role, b.DiskFailing = false, "stopped", true },
			"failover_not_armed, disk_trouble (b)", "dmesg"},
		"b's disk is low": {func(_ status, b *pb.NodeState) { b.DiskLow = true }, "disk_trouble (b)", "free space"},
		"lost writes":     {func(_ status, b *pb.NodeState) { b.LostWrites = "3" }, "writes_lost (b)", "lost-writes list"},
		"address": {func(st status, b *pb.NodeState) {
			st.Nodes[0].State.Vips, b.Vips = []*pb.VipState{{Held: true}}, []*pb.VipState{{Problem: "no eth0"}}
		}, "address_trouble (b)", "no eth0"},
		"silent address": {func(st status, b *pb.NodeState) {
			st.Nodes[0].State.Vips, b.Vips = []*pb.VipState{{Held: true}}, []*pb.VipState{{Problem: "silent", Unanswered: true}}
		}, "address_trouble (b)", "shimctl promote b"},
		"unverified": {func(_ status, b *pb.NodeState) { b.Integrity.VerifiedUnixMilli = 1 },
			"data_unverified (b)", "verify"},
		"damaged": {func(_ status, b *pb.NodeState) { b.DataDamaged, b.Integrity.Disk = true, "/dev/sdb" },
			"data_damaged (b)", "DATA IS DAMAGED on b (/dev/sdb)"},
	} {
		server := func(name, role string) *pb.NodeStatus {
			return &pb.NodeStatus{Name: name, Self: name == "a", Reachable: true, InSync: true,
				State: &pb.NodeState{Role: role, Integrity: &pb.Integrity{VerifiedUnixMilli: now.UnixMilli()}}}
		}
		st := &pb.StatusResponse{Node: "a", Primary: "a", Serving: true, Armed: true, Nodes: []*pb.NodeStatus{
			server("a", "primary"), server("b", "standby"), {Name: "w", Role: pb.WitnessRole, Reachable: true},
		}}
		c.change(st, st.Nodes[1].State)
		r := collect(st)
		text := strings.Join(slices.Concat([]string{words.Headline(r)}, r.Why(), r.Warnings(), r.Do()), "\n")
		if got := strings.Join(r.Problems().Keys(), ", "); got != c.want || !strings.Contains(text, c.says) {
			t.Errorf("%s: %q, want %q and %q:\n%s", name, got, c.want, c.says, text)
		}
	}
}

// collect returns the report of the server that has the status.
func collect(st *pb.StatusResponse) health.Report {
	now := time.Now()
	return (&collector.Collector{Self: st.GetNode()}).Collect(now, Datastore(st, now), Members(st))
}

func TestPostgres_StuckStartNamesItsStep(t *testing.T) {
	st := &pb.StatusResponse{Node: "a", Primary: "a", InSync: []string{"a"}, Leader: "a", Nodes: []*pb.NodeStatus{
		{Name: "a", Self: true, Reachable: true, State: &pb.NodeState{Role: "starting", RoleReason: "checking the data"}},
	}}
	collector, now := collector.Collector{Self: "a"}, time.Now()
	collector.Collect(now, Datastore(st, now), Members(st))
	c := collector.Collect(now.Add(3*time.Minute), Datastore(st, now), Members(st)).Get(health.DatastoreUnavailable, "")
	if !c.NeedsAction() || len(c.Remedy) != 2 || !strings.Contains(c.Remedy[0], "still starting (checking the data)") {
		t.Errorf("%+v", c)
	}
}

// Members is checkstest.Members, whose package imports this one.
func Members(st *pb.StatusResponse) (all []collector.Member) {
	for _, n := range st.GetNodes() {
		all = append(all, collector.Member{Name: n.GetName(), Server: n.GetRole() != pb.WitnessRole})
	}
	return all
}
