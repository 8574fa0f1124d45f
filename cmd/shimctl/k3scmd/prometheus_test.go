package k3scmd

import (
	"net"
	"strings"
	"testing"
	"time"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/internal/config"
	"kineshim/proto"
	"kineshim/testkit/k3stest"
	"kineshim/testkit/testenv"
)

func TestPrometheus_WarnsOfClosedPortsAndLeavesOutARemoteWitness(t *testing.T) {
	open, err := net.Listen("tcp", testenv.Address(t))
	k3stest.Must(t, err)
	defer open.Close()
	cfg := config.Node{HTTPListen: open.Addr().String(), Members: map[string]config.Member{
		"node1":   {Raft: "127.0.0.1:1", Peer: "127.0.0.1:2"},
		"node2":   {Raft: "127.0.0.2:1", Peer: "127.0.0.2:2"},
		"witness": {Raft: "127.0.0.3:1"},
	}}

	for _, remote := range []bool{false, true} {
		var out, warnings strings.Builder
		a := command.NewApp(nil, &out, &warnings)
		a.Timeout = time.Minute
		st := &proto.StatusResponse{Nodes: []*proto.NodeStatus{{Name: "witness", Remote: remote}}}
		k3stest.Must(t, printPrometheus(t.Context(), a, cfg, st, "stack"))

		if got := warnings.String(); strings.Contains(got, "node1") || !strings.Contains(got, "report node2 as down") {
			t.Errorf("the warnings are %q; want one of node2, and none of node1", got)
		}
		if !strings.Contains(out.String(), cfg.HTTPListen) || strings.Contains(out.String(), "127.0.0.3:") == remote {
			t.Errorf("remote witness %v: wrong targets in\n%.700s", remote, &out)
		}
	}

	err = printPrometheus(t.Context(), nil, config.Node{}, nil, "stack")
	if err == nil || !strings.Contains(err.Error(), "set http_listen") {
		t.Errorf("printPrometheus() = %v without a port; want the remedy", err)
	}
}
