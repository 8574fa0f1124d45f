package checks

import (
	"slices"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	pb "kineshim/proto"
)

func (v view) split(n *pb.NodeStatus) health.Condition {
	split := observed.Split{From: n.GetState().GetSplitFrom(), Advice: v.splitAdvice(n)}
	return health.FailIf(len(split.From) > 0, healthcode.ClusterSplit, n.GetName(), split)
}

// otherSideOfSplit returns the condition of the other server, if this one is split from it. It takes the
// place of the one in that server's report, whose advice would contradict this one's: neither server
// knows whether the other one has a majority.
func (v view) otherSideOfSplit() []health.Condition {
	advice := v.splitAdvice(v.Member(v.GetNode()))
	if !advice.ServersDiffer {
		return nil
	}

	split := observed.Split{From: []string{v.GetNode()}, Advice: advice}
	return []health.Condition{health.Fail(healthcode.ClusterSplit, advice.Other, split)}
}

func (v view) splitAdvice(finder *pb.NodeStatus) observed.SplitAdvice {
	other := v.OtherData(finder.GetName())
	differ := slices.Contains(finder.GetState().GetSplitFrom(), other)
	leads := func(n *pb.NodeStatus) bool { return n.GetState().GetLeaseLeftMs() > 0 }

	return observed.SplitAdvice{
		Finder: finder.GetName(), Other: other, ServersDiffer: differ,
		HasMajority: leads(finder) || (!differ && leads(v.Member(other))),
	}
}
