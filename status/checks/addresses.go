package checks

import (
	"cmp"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	pb "kineshim/proto"
)

func (v view) addresses(n *pb.NodeStatus) health.Condition {
	name := n.GetName()

	var found observed.TroubledAddresses
	for _, a := range n.GetState().GetVips() {
		if a.GetUnanswered() {
			found.Unanswered = append(found.Unanswered, a.GetAddress())
		}
		if a.GetProblem() != "" {
			found.Problems = append(found.Problems, observed.NamedError{Name: a.GetAddress(), Err: a.GetProblem()})
		}
		if a.GetHookFailing() {
			found.Hooks = append(found.Hooks, observed.NamedError{Name: a.GetAddress(), Err: a.GetHook()})
		}
		found.UnpluggedLink = cmp.Or(found.UnpluggedLink, a.GetUnpluggedLink())
	}

	troubles := len(found.Problems) + len(found.Hooks)
	if troubles == 0 {
		return health.Pass(healthcode.AddressTrouble, name)
	}
	if len(found.Unanswered) < troubles {
		found.Unanswered = nil
	}
	return health.Fail(healthcode.AddressTrouble, name, found).With(healthcode.NoCarrier, found.UnpluggedLink != "")
}

// addressesHeld fails for a serving primary that can't take a virtual address, doesn't know it, or
// has it on a link without a carrier. The moment in which an address moves doesn't count.
func (v view) addressesHeld(n *pb.NodeStatus) health.Condition {
	name := n.GetName()
	if name != v.GetPrimary() || !v.GetServing() {
		return health.Pass(healthcode.AddressNotHeld, name)
	}

	here := n.GetState().GetVips()
	var there []*pb.VipState
	if standby := v.Member(v.OtherData(name)); standby.GetReachable() || standby.GetSelf() {
		there = standby.GetState().GetVips()
	}

	var missing observed.UnheldAddresses
	for _, a := range here {
		isOnNetwork := a.GetHeld() && a.GetUnpluggedLink() == ""
		failsToTake := !isOnNetwork && !a.GetHookOnly() && a.GetProblem() != ""
		if failsToTake && !pb.FindVIP(there, a.GetAddress()).GetHeld() {
			missing.NotTaken = append(missing.NotTaken, a.GetAddress())
		}
	}
	for _, a := range there {
		if !a.GetHeld() && !a.GetHookOnly() && pb.FindVIP(here, a.GetAddress()) == nil {
			missing.NotListed = append(missing.NotListed, a.GetAddress())
		}
	}

	return health.FailIf(len(missing.NotTaken)+len(missing.NotListed) > 0, healthcode.AddressNotHeld, name, missing)
}
