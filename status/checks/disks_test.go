package checks

import (
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	pb "kineshim/proto"
	"kineshim/status/words"
)

func TestAdvice_NamesBothDisksUnlessOnlyWALIsLost(t *testing.T) {
	found := func(check string) *pb.Integrity {
		return &pb.Integrity{DamageScope: "files", Findings: []*pb.Finding{{Scope: "files", Check: check}}}
	}

	for name, c := range map[string]struct {
		standby *pb.Integrity
		code    health.Code
		both    bool
	}{
		"a stale page":     {found("file_scrub"), healthcode.DataDamaged, true},
		"wrong keys":       {found("table_load"), healthcode.DataDamaged, true},
		"after the repair": {&pb.Integrity{RepairedUnixMilli: time.Now().UnixMilli()}, healthcode.DataRepaired, true},
		"lost WAL":         {found("lost_wal"), healthcode.DataDamaged, false},
	} {
		c.standby.Disk = "/dev/sdb"
		a := &pb.NodeState{Role: "primary", Integrity: &pb.Integrity{Disk: "/dev/sda"}}
		b := &pb.NodeState{Role: "standby", DataDamaged: c.code == healthcode.DataDamaged, Integrity: c.standby}
		st := &pb.StatusResponse{Primary: "a", Leader: "a", Nodes: []*pb.NodeStatus{
			{Name: "a", Reachable: true, InSync: true, State: a}, {Name: "b", Reachable: true, State: b},
		}}

		got := strings.Join(words.Say(Datastore(st, time.Now())).Get(c.code, "b").Remedy, "\n")
		if !strings.Contains(got, "b (/dev/sdb)") || strings.Contains(got, "a (/dev/sda)") != c.both {
			t.Errorf("%s: the remedy is %q; want both disks: %v", name, got, c.both)
		}
	}
}
