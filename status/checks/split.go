package checks

import (
	"fmt"
	"slices"
	"strings"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	pb "kineshim/proto"
)

func (v view) split(n *pb.NodeStatus) health.Condition {
	name, others := n.GetName(), n.GetState().GetSplitFrom()
	if len(others) == 0 {
		return health.Pass(healthcode.ClusterSplit, name)
	}
	return splitCondition(name, others).Do(v.splitAdvice(n)...)
}

// otherSideOfSplit returns the condition of the other server, if this one is split from it. It takes the
// place of the one in that server's report, whose advice would contradict this one's: neither server
// knows whether the other one has a majority.
func (v view) otherSideOfSplit() []health.Condition {
	self, other := v.Member(v.GetNode()), v.OtherData(v.GetNode())
	if !slices.Contains(self.GetState().GetSplitFrom(), other) {
		return nil
	}
	return []health.Condition{splitCondition(other, []string{v.GetNode()}).Do(v.splitAdvice(self)...)}
}

func splitCondition(name string, others []string) health.Condition {
	return health.Fail(healthcode.ClusterSplit, name, nil).Say("THE CLUSTER IS SPLIT: %s has another history than %s.",
		name, strings.Join(others, " and ")).
		Because("a member was copied, and both sides may have acknowledged writes")
}

// splitAdvice returns how to end the split that a server has found.
func (v view) splitAdvice(n *pb.NodeStatus) []string {
	const readFirst = "read docs/recover/split.md first"

	name, other := n.GetName(), v.OtherData(n.GetName())
	otherIsForeign := slices.Contains(n.GetState().GetSplitFrom(), other)
	hasMajority := n.GetState().GetLeaseLeftMs() > 0
	alone := fmt.Sprintf("to keep the data of %s, stop the other two members. Then on %[1]s: "+
		"shimctl serve --alone --force", name)

	switch {
	case otherIsForeign && hasMajority:
		return []string{readFirst,
			fmt.Sprintf("to keep the data of %s, which has the majority, on %[1]s: shimctl node replace %s", name, other)}
	case otherIsForeign:
		return []string{readFirst,
			fmt.Sprintf("if %s is serving, keep its data. On %[1]s: shimctl node replace %s", other, name),
			"otherwise, " + alone}
	case hasMajority || v.Member(other).GetState().GetLeaseLeftMs() > 0:
		return []string{readFirst, "the servers agree, so stop any copy of a server, and replace the witness: " +
			"shimctl witness replace --yes"}
	}
	return []string{readFirst, alone}
}
