package doctor

import (
	"testing"

	"kineshim/doctor/doctortest"
	"kineshim/internal/config"
)

func TestMembers_ReportsSelfReferencingAddresses(t *testing.T) {
	n := newNode(t)
	n.cfg.Name = "a"
	n.cfg.Members = map[string]config.Member{
		"a": {Raft: "127.0.1.1:2384", Peer: "192.0.2.10:2383", Postgres: "192.0.2.10:5433"},
		"b": {Raft: "192.0.2.11:2384", Peer: "192.0.2.11:2383", Postgres: "192.0.2.11:5433"},
		"w": {Raft: "192.0.2.12:2384"},
	}
	doctortest.Expect(t, n.checkMemberAddresses(t.Context()),
		"FAIL members.a.raft: 127.0.1.1 is a loopback address // getent hosts")
	n.cfg.Members["a"] = config.Member{Raft: "192.0.2.10:2384", Peer: "192.0.2.10:2383", Postgres: "192.0.2.10:5433"}
	doctortest.Expect(t, n.checkMemberAddresses(t.Context()))
}
