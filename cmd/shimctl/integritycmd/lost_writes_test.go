package integritycmd

import (
	"strings"
	"testing"

	"kineshim/proto"
)

func TestDescribeEmptyArchive_RulesOutLossOnlyAfterTheRejoin(t *testing.T) {
	for name, c := range map[string]struct {
		state    *proto.NodeState
		rulesOut bool
	}{
		"the primary":                   {&proto.NodeState{Role: "primary", GateOpen: true}, true},
		"a standby that streams":        {&proto.NodeState{Role: "standby", Streaming: true}, true},
		"a server that is still behind": {&proto.NodeState{Role: "standby"}, false},
		"an excluded server":            {&proto.NodeState{Role: "stopped", Void: "replaced"}, false},
		"no state":                      {nil, false},
	} {
		if got := describeEmptyArchive("a", c.state); strings.Contains(got, "has no lost writes") != c.rulesOut {
			t.Errorf("%s: %q", name, got)
		}
	}
}
