package observe

import (
	"strings"
	"testing"
	"time"

	"kineshim/internal/monitor"
	pb "kineshim/proto"
)

func TestExpiringCertificate_OnlyOwn(t *testing.T) {
	now := time.Now()
	year := func(left time.Duration) monitor.Certificate {
		return monitor.Certificate{Begins: now.Add(left - 365*24*time.Hour), Ends: now.Add(left)}
	}
	const day = 24 * time.Hour
	for _, c := range []struct {
		name string
		all  map[string]monitor.Certificate
		want string // the certificates that are named; "": no alarm
	}{
		{"all are valid for long", map[string]monitor.Certificate{"member a": year(200 * day),
			"clients": year(31 * day)}, ""},
		{"another member's ends", map[string]monitor.Certificate{"member a": year(200 * day), "member b": year(day)},
			""},
		{"its own end", map[string]monitor.Certificate{"member a": year(29 * day), "clients": year(-day)},
			"clients|member a"},
		{"not known", map[string]monitor.Certificate{"member a": {}}, ""},
	} {
		f := expiringCertificate("a", c.all, now)
		if (f != nil) != (c.want != "") {
			t.Errorf("%s: %+v", c.name, f)
			continue
		}
		for _, name := range strings.Split(c.want, "|") {
			if f != nil && !strings.Contains(strings.Join(f.Why, "\n"), name) {
				t.Errorf("%s: no %q in %q", c.name, name, f.Why)
			}
		}
	}
}

func TestDiskTrouble_IncludesAdvice(t *testing.T) {
	for _, c := range []struct {
		name     string
		state    *pb.NodeState
		want, do string // "": no alarm
	}{
		{"there is room", &pb.NodeState{DiskRoomy: true, DiskTrouble: "something else"}, "", ""},
		{"nearly full", &pb.NodeState{DiskLow: true, DiskTrouble: "7 % are free"}, "The disk of a is nearly full.",
			"free space"},
		{"full", &pb.NodeState{DiskLow: true, DiskFull: true}, "The disk of a is nearly full.", "free space"},
		{"failing", &pb.NodeState{DiskFailing: true, DiskLow: true}, "The disk of a is not writable.", "dmesg"},
	} {
		f := diskTrouble(&pb.NodeStatus{Name: "a", Role: "data", Self: true, Reachable: true, State: c.state})
		switch {
		case (f != nil) != (c.want != ""):
			t.Errorf("%s: %+v", c.name, f)
		case f != nil && (f.Headline != c.want || len(f.Do) != 1 || !strings.Contains(f.Do[0], c.do)):
			t.Errorf("%s: %+v, want %q and advice with %q", c.name, f, c.want, c.do)
		}
	}
}

func TestDataForAlarms_NamesDiskAndFinding(t *testing.T) {
	self := &pb.NodeStatus{Name: "a", Reachable: true, State: &pb.NodeState{Role: "standby", DataDamaged: true,
		Integrity: &pb.Integrity{Disk: "/dev/sda1", Damage: "bad page", RepairedUnixMilli: 5, Repaired: "lost file"}}}
	st := &pb.StatusResponse{Nodes: []*pb.NodeStatus{self}}
	d := dataForAlarms(st, self)
	if !strings.Contains(d.Damaged.Headline, "/dev/sda1") || d.Damaged.Why[0] != "bad page" || d.Undamaged != nil ||
		!strings.Contains(d.Repair.Do[0], "/dev/sda1") || d.Repair.Why[0] != "lost file" || d.RepairedAt.UnixMilli() != 5 {
		t.Errorf("%+v, damaged: %+v", d, d.Damaged)
	}
	self.State.Role, self.State.DataDamaged = "cloning", false
	if d := dataForAlarms(st, self); d.Damaged != nil || d.Undamaged != nil {
		t.Errorf("the outcome isn't known during a clone: %+v", d)
	}
}
