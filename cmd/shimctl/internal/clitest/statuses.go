package clitest

import "kineshim/proto"

const GiB = 1 << 30

// Paired is a healthy cluster as node a, its primary, sees it.
func Paired() *proto.StatusResponse {
	return &proto.StatusResponse{
		ClusterId: "c-7f3a", Node: "a", Epoch: 4, Primary: "a", Mode: "paired", InSync: []string{"a", "b"}, Timeline: 4,
		Armed: true, Serving: true, Leader: "a", Term: 9, Version: "v0.1",
		Nodes: []*proto.NodeStatus{
			{Name: "a", Role: "data", Self: true, Reachable: true, Health: "ok", InSync: true, State: &proto.NodeState{
				Node: "a", Version: "v0.1", Role: "primary", Timeline: 4, FlushLsn: 3*GiB + 0x148, GateOpen: true,
				Leader: true, LeaseLeftMs: 420}},
			{Name: "b", Role: "data", Reachable: true, HeardMs: 80, Health: "ok", InSync: true, LagKnown: true,
				LagBytes: 1536, State: &proto.NodeState{
					Node: "b", Version: "v0.1", Role: "standby", Timeline: 4, FlushLsn: 3*GiB + 0x148 - 1536,
					Streaming: true, GateReason: "standby"}},
			{Name: "w", Role: "witness", Reachable: true, HeardMs: 120, Health: "ok"},
		},
	}
}

// Cloning is the paired cluster after b was lost, while b is being re-cloned.
func Cloning() *proto.StatusResponse {
	st := Paired()
	st.Mode, st.InSync, st.Armed, st.NotArmed = "solo", []string{"a"}, false,
		[]string{"b is not in sync: it is being cloned"}
	st.Nodes[0].State.LeaseLeftMs = 0
	st.Nodes[1] = &proto.NodeStatus{Name: "b", Role: "data", Reachable: true, HeardMs: 80,
		Health: "cloning", State: &proto.NodeState{
			Node: "b", Role: "cloning", GateReason: "no data yet",
			Progress: &proto.Progress{What: "clone", DoneBytes: 64 << 20, TotalBytes: 256 << 20, ElapsedMs: 4000}}}
	return st
}

// Orphaned is the cluster as b sees it after the primary failed while b was not in sync.
func Orphaned() *proto.StatusResponse {
	st := Cloning()
	st.Node, st.Serving, st.Leader = "b", false, "w"
	st.NotArmed = []string{"b may lack acknowledged writes"}
	a := st.Nodes[0]
	a.Self, a.Reachable, a.HeardMs, a.Health = false, false, 754_000, "unreachable"
	b := st.Nodes[1]
	b.Self, b.HeardMs, b.Health = true, 0, "ok"
	b.State.Role, b.State.Progress, b.State.GateReason, b.State.FlushLsn, b.State.Timeline = "standby",
		nil, "a is the primary", 2*GiB, 4
	return st
}

// Variant returns a modified result of base.
func Variant(base func() *proto.StatusResponse, change func(*proto.StatusResponse)) *proto.StatusResponse {
	st := base()
	change(st)
	return st
}

// Current is paired, with the epoch that each data node reports about itself.
func Current() *proto.StatusResponse {
	st := Paired()
	st.Nodes[0].State.Epoch, st.Nodes[1].State.Epoch = st.Epoch, st.Epoch
	return st
}
