package checks

import (
	"fmt"
	"slices"
	"strings"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	pb "kineshim/proto"
)

func (v view) addresses(n *pb.NodeStatus) health.Condition {
	name := n.GetName()
	c := health.Fail(healthcode.AddressTrouble, name, nil).Say("A virtual address has a problem on %s.", name)

	var silent []string
	for _, a := range n.GetState().GetVips() {
		if a.GetUnanswered() {
			silent = append(silent, a.GetAddress())
		}
		if a.GetProblem() != "" {
			c = c.Because(fmt.Sprintf("%s on %s: %s", a.GetAddress(), name, a.GetProblem()))
		}
		if a.GetHookFailing() {
			c = c.Because(fmt.Sprintf("the hook for %s on %s: %s", a.GetAddress(), name, a.GetHook()))
		}
	}

	if len(c.Details) == 0 {
		return health.Pass(healthcode.AddressTrouble, name)
	}
	if i := slices.IndexFunc(n.GetState().GetVips(), lacksCarrier); i >= 0 {
		link := n.GetState().GetVips()[i].GetUnpluggedLink()
		c = c.Say("%s on %s has no carrier.", link, name).With(healthcode.NoCarrier, true)
		return c.Do(fmt.Sprintf("check the cable and the switch port of %s on %s, and then read the status again",
			link, name))
	}
	if len(silent) < len(c.Details) {
		return c.Do("see the table of virtual addresses in shimctl status, and run shimctl doctor on " + name)
	}

	c.Summary = fmt.Sprintf("%s gets no answer from the virtual address %s.", name, strings.Join(silent, " and "))
	return c.Do(
		"allow the virtual address and ARP probes for both servers, in the hypervisor's IP filter or on the switch",
		fmt.Sprintf("until then, if other machines can't reach %s either: sudo shimctl promote %s", silent[0], name))
}

func lacksCarrier(a *pb.VipState) bool { return a.GetUnpluggedLink() != "" }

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

	var missing, steps []string
	for _, a := range here {
		isOnNetwork := a.GetHeld() && !lacksCarrier(a)
		failsToTake := !isOnNetwork && !a.GetHookOnly() && a.GetProblem() != ""
		if failsToTake && !pb.FindVIP(there, a.GetAddress()).GetHeld() {
			missing = append(missing, a.GetAddress())
			steps = append(steps, fmt.Sprintf("on %s: sudo shimctl doctor", name))
		}
	}
	for _, a := range there {
		if !a.GetHeld() && !a.GetHookOnly() && pb.FindVIP(here, a.GetAddress()) == nil {
			missing = append(missing, a.GetAddress())
			steps = append(steps, fmt.Sprintf("%s lacks %s in vips: give both servers the same list", name, a.GetAddress()))
		}
	}

	if len(missing) == 0 {
		return health.Pass(healthcode.AddressNotHeld, name)
	}
	return health.Fail(healthcode.AddressNotHeld, name, nil).Say("No server holds the virtual address %s.",
		strings.Join(missing, " or ")).Do(slices.Compact(steps)...)
}
