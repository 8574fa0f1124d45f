package statustext

import (
	"slices"
	"testing"

	"kineshim/proto"
	"kineshim/status/overview"
)

func TestAddresses_NameTheirHolders(t *testing.T) {
	node := func(name string, reachable bool, vips ...*proto.VipState) *proto.NodeStatus {
		return &proto.NodeStatus{Name: name, Role: "data", Reachable: reachable, State: &proto.NodeState{Vips: vips}}
	}
	st := &proto.StatusResponse{Node: "a", Primary: "b", Nodes: []*proto.NodeStatus{
		node("a", true, &proto.VipState{Address: "192.0.2.50", Interface: "eth0", Held: true},
			&proto.VipState{Address: "2001:db8::50", Interface: "eth0"},
			&proto.VipState{Address: "203.0.113.5", HookOnly: true, HookMoved: true}),
		node("b", false, &proto.VipState{Address: "192.0.2.50", Interface: "eth1", Held: true},
			&proto.VipState{Address: "203.0.113.5", HookOnly: true}),
		{Name: "w", Role: proto.WitnessRole},
	}}
	want := []overview.Address{
		{Address: "192.0.2.50", On: "a (eth0), b (eth1) when last seen"},
		{Address: "2001:db8::50", On: "no node; not in b's configuration, so it does not move there"},
		{Address: "203.0.113.5", On: "a (by its hook)"},
	}
	if got := addresses(st); !slices.Equal(got, want) {
		t.Errorf("addresses() = %q, want %q", got, want)
	}

	st.Primary = "a"
	if got := whereIs(st, "192.0.2.50"); got != "a (eth0)" {
		t.Errorf("after a has taken over, the address is on %q", got)
	}

	st.Primary, st.OtherMayServe = "b", true
	st.Nodes[0].State.Vips[0].Held, st.Nodes[1].State = false, nil
	if got := whereIs(st, "192.0.2.50"); got != "perhaps b" {
		t.Errorf("while only the witness hears b, the address is on %q", got)
	}
}
