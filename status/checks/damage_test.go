package checks

import (
	"strings"
	"testing"
	"time"

	"kineshim/internal/health/healthcode"
	pb "kineshim/proto"
	"kineshim/status/collector"
)

func TestAdvice_Damage(t *testing.T) {
	damage := func(n *pb.NodeStatus, scope string) {
		n.State.DataDamaged, n.State.Integrity = true, &pb.Integrity{DamageScope: scope, Disk: "/dev/sd" + n.Name}
	}
	found := func(n *pb.NodeStatus, scope, check string) {
		damage(n, scope)
		n.State.Integrity.Findings = []*pb.Finding{{Scope: scope, Check: check}}
	}
	for name, c := range map[string]struct {
		change         func(st *pb.StatusResponse, a, b *pb.NodeStatus)
		want, unwanted []string
	}{
		"standby": {func(_ *pb.StatusResponse, _, b *pb.NodeStatus) { damage(b, "keys") },
			[]string{"wait: the damaged data on b", "disk of b (/dev/sdb)"}, []string{"backup"}},
		"standby of an older version": {func(_ *pb.StatusResponse, _, b *pb.NodeStatus) { b.State.DataDamaged = true },
			[]string{"wait: the damaged data on b", "disk of b"}, nil},
		"standby, and the primary is down": {func(_ *pb.StatusResponse, a, b *pb.NodeStatus) {
			damage(b, "keys")
			a.Reachable = false
		}, []string{"bring a back", "init --from"}, []string{"wait:"}},
		"primary with a standby in sync": {func(_ *pb.StatusResponse, a, b *pb.NodeStatus) {
			damage(a, "keys")
			b.InSync = true
		}, []string{"wait: b has a better copy", "disk of a"}, []string{"--force", "--accept-loss"}},
		"serving primary with a standby that catches up": {func(_ *pb.StatusResponse, a, b *pb.NodeStatus) {
			damage(a, "files")
			a.State.GateOpen, b.State.Streaming = true, true
		}, []string{"wait: b has a better copy"}, []string{"--force"}},
		"paused": {func(st *pb.StatusResponse, a, b *pb.NodeStatus) {
			damage(a, "keys")
			b.InSync, st.Paused = true, true
		}, []string{"takes over after shimctl resume"}, []string{"wait:"}},
		"the second handover of a day": {func(_ *pb.StatusResponse, a, b *pb.NodeStatus) {
			damage(a, "applications")
			a.State.Integrity.RepairObstacle, b.InSync = pb.RepairHandoverLimit, true
		}, []string{"sudo shimctl promote b"}, []string{"wait:", "--force"}},
		"standby not in sync": {func(_ *pb.StatusResponse, a, _ *pb.NodeStatus) { damage(a, "keys") },
			[]string{"stop kineshim on a", "promote b --force", "init --from", "--accept-loss"}, []string{"wait:"}},
		"standby down, primary serving": {func(_ *pb.StatusResponse, a, b *pb.NodeStatus) {
			damage(a, "keys")
			a.State.GateOpen, b.Reachable = true, false
		}, []string{"bring b back", "shimctl backup restore"}, []string{"--accept-loss"}},
		"both": {func(_ *pb.StatusResponse, a, b *pb.NodeStatus) {
			damage(a, "keys")
			damage(b, "files")
			b.InSync = true
		}, []string{"both copies are damaged", "/dev/sda", "/dev/sdb"}, []string{"--force", "wait:"}},
		"applications": {func(_ *pb.StatusResponse, a, _ *pb.NodeStatus) { damage(a, "applications") },
			[]string{"--database", "REINDEX", "shimctl verify"}, []string{"--accept-loss"}},
		"the witness is down": {func(st *pb.StatusResponse, a, b *pb.NodeStatus) {
			damage(a, "files")
			a.State.GateOpen, b.State.Streaming = true, true
			st.Nodes = append(st.Nodes, &pb.NodeStatus{Name: "w", Role: pb.WitnessRole})
		}, []string{"bring the witness back: b has a better copy"}, []string{"wait: b", "--force"}},
		"a read has failed": {func(_ *pb.StatusResponse, a, b *pb.NodeStatus) {
			found(a, "keys", "table_load")
			b.Reachable = false
		}, []string{"repeats the check", "--force", "--accept-loss"}, nil},
		"WAL is lost": {func(_ *pb.StatusResponse, a, _ *pb.NodeStatus) { found(a, "keys", "lost_wal") },
			[]string{"--force"}, []string{"shimctl verify"}},
		"a catalog on both": {func(_ *pb.StatusResponse, a, b *pb.NodeStatus) {
			found(a, "files", "file_scrub")
			found(b, "files", "file_scrub")
			a.State.GateOpen = true
		}, []string{"init --from"}, []string{"backup restore"}},
		"the source can't be verified": {func(_ *pb.StatusResponse, a, b *pb.NodeStatus) {
			damage(b, "files")
			a.State.Integrity = &pb.Integrity{RepairObstacle: pb.RepairUnverified, RepairError: "out of memory"}
		}, []string{"a must pass a scrub", "out of memory"}, []string{"wait: the damaged"}},
	} {
		a := &pb.NodeStatus{Name: "a", Reachable: true, InSync: true,
			State: &pb.NodeState{Role: "standby", DataComplete: true}}
		b := &pb.NodeStatus{Name: "b", Reachable: true, State: &pb.NodeState{Role: "standby", DataComplete: true}}
		st := &pb.StatusResponse{Primary: "a", Leader: "a", Nodes: []*pb.NodeStatus{a, b}}
		c.change(st, a, b)
		got := strings.Join(collect(st).Do(), "\n")
		for _, want := range c.want {
			if !strings.Contains(got, want) {
				t.Errorf("%s: no %q in:\n%s", name, want, got)
			}
		}
		for _, unwanted := range c.unwanted {
			if strings.Contains(got, unwanted) {
				t.Errorf("%s: %q in:\n%s", name, unwanted, got)
			}
		}
		if n := len(collect(st).Get(healthcode.DataDamaged, "a").Remedy); n > 4 {
			t.Errorf("%s: an alarm can't hold %d entries", name, n)
		}
	}
}

func TestAdvice_NamesASlowCheckAfterTenMinutes(t *testing.T) {
	checking := &pb.Integrity{DamageScope: "files", RepairObstacle: pb.RepairChecking}
	st := &pb.StatusResponse{Primary: "a", Leader: "a", Nodes: []*pb.NodeStatus{
		{Name: "a", Reachable: true, InSync: true, State: &pb.NodeState{Role: "primary", DataComplete: true}},
		{Name: "b", Reachable: true, State: &pb.NodeState{Role: "standby", DataDamaged: true, Integrity: checking}},
	}}
	members := []collector.Member{{Name: "a", Server: true, Primary: true}, {Name: "b", Server: true}}
	collector, began := collector.Collector{Self: "a"}, time.Now()

	for minutes := range 12 {
		now := began.Add(time.Duration(minutes) * time.Minute)
		remedy := collector.Collect(now, Datastore(st, now), members).Get(healthcode.DataDamaged, "b").Remedy

		named := strings.Contains(strings.Join(remedy, "\n"), "waits for a check of the data on b")
		if want := minutes >= 10; named != want {
			t.Errorf("after %d minutes: named = %v; want %v: %q", minutes, named, want, remedy)
		}
	}
}
