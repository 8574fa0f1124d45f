package statustext_test

import (
	"testing"
	"time"

	pb "kineshim/proto"
	"kineshim/status/checks"
	"kineshim/status/checks/checkstest"
	"kineshim/status/collector"
	"kineshim/status/statuspage"
	"kineshim/status/statuspage/pagetest"
	"kineshim/status/statustext"
)

// world is a cluster as one server sees it.
type world struct {
	self, primary string
	// other and witness are "up", "down", or "cut": in contact with only one of the other two members.
	other, witness string
	// mode is "paired", "solo", or "synchronous": solo, while commits still wait for the standby.
	mode         string
	paused, open bool
}

// worlds returns each combination that can occur.
func worlds() (all []world) {
	names, contacts := []string{"a", "b"}, []string{"up", "down", "cut"}
	modes, flags := []string{"paired", "solo", "synchronous"}, []bool{false, true}

	for n := range 2 * 2 * 3 * 3 * 3 * 2 * 2 {
		next := func(choices int) (i int) {
			i, n = n%choices, n/choices
			return i
		}
		w := world{names[next(2)], names[next(2)], contacts[next(3)], contacts[next(3)], modes[next(3)],
			flags[next(2)], flags[next(2)]}

		// Only the third member can tell a cut link from a machine that is down.
		otherIsPlausible := w.other != "cut" || w.witness == "up"
		witnessIsPlausible := w.witness != "cut" || (w.other == "up" && w.self != w.primary)
		if otherIsPlausible && witnessIsPlausible {
			all = append(all, w)
		}
	}
	return all
}

func (w world) status() *pb.StatusResponse {
	standby := map[string]string{"a": "b", "b": "a"}[w.primary]
	together := w.other == "up"
	st := &pb.StatusResponse{
		Node: w.self, Primary: w.primary, Mode: "solo", InSync: []string{w.primary}, Paused: w.paused,
		Serving:       w.open && (together || w.self == w.primary),
		Synchronous:   w.mode != "solo" && together,
		OtherMayServe: w.other == "cut" && w.self == standby,
	}
	if w.mode == "paired" {
		st.Mode, st.InSync = "paired", []string{"a", "b"}
	}
	st.Armed = st.Serving && together && w.mode == "paired" && w.witness == "up" && !w.paused

	for _, name := range []string{"a", "b"} {
		state := &pb.NodeState{Role: "primary", GateOpen: w.open}
		if name == standby {
			state = &pb.NodeState{Role: "standby", Streaming: true, WitnessReachable: w.witness != "down"}
		}
		st.Nodes = append(st.Nodes, &pb.NodeStatus{
			Name: name, Role: "data", Self: name == w.self, Reachable: name == w.self || together, State: state,
		})
	}

	witness := &pb.NodeStatus{Name: "w", Role: pb.WitnessRole, Reachable: w.witness == "up"}
	if w.witness == "cut" {
		witness.UnreachableFrom = w.primary
	}
	st.Nodes = append(st.Nodes, witness)
	return st
}

func TestFacts_NoPartContradictsAnother(t *testing.T) {
	checker := pagetest.New(t)
	for _, w := range worlds() {
		st := w.status()
		r := (&collector.Collector{Self: w.self}).Collect(time.Now(), checks.Datastore(st, time.Now()),
			checkstest.Members(st))

		var c statuspage.Cluster
		c.Show(r, statustext.Facts(st))
		history := c.ShowHistory(r, statuspage.Past{}, time.Now())
		checker.Check(w, c, history)
	}

	checker.Applied("failover confirms armed", "failover confirms not armed", "no server is green without a datastore",
		"in sync lacks no writes", "an unfit standby doesn't take over", "an outage leads the history")
}
