package statustext

import (
	"fmt"
	"slices"
	"strings"

	"kineshim/proto"
	"kineshim/status/overview"
)

// addresses returns the virtual addresses of both servers' configurations.
func addresses(st *proto.StatusResponse) (all []overview.Address) {
	for _, n := range st.GetNodes() {
		for _, v := range n.GetState().GetVips() {
			if !slices.ContainsFunc(all, func(a overview.Address) bool { return a.Address == v.GetAddress() }) {
				all = append(all, overview.Address{Address: v.GetAddress(), On: whereIs(st, v.GetAddress())})
			}
		}
	}
	return all
}

// whereIs names the servers that hold an address, and those that never would.
func whereIs(st *proto.StatusResponse, address string) string {
	var holders []string
	lacking := ""
	for _, n := range st.GetNodes() {
		v := proto.FindVIP(n.GetState().GetVips(), address)
		if v == nil && n.GetState() != nil {
			lacking += fmt.Sprintf("; not in %s's configuration, so it does not move there", n.GetName())
		}

		var holder string
		switch {
		case v.GetHeld():
			holder = fmt.Sprintf("%s (%s)", n.GetName(), v.GetInterface())
		case v.GetHookOnly() && v.GetHookMoved():
			holder = n.GetName() + " (by its hook)"
		default:
			continue
		}

		// An unreachable server's last state is obsolete once the other one has taken over.
		if n.GetReachable() {
			holders = append(holders, holder)
		} else if n.GetName() == st.GetPrimary() {
			holders = append(holders, holder+" when last seen")
		}
	}

	switch {
	case len(holders) > 0:
		return strings.Join(holders, ", ") + lacking
	case st.GetOtherMayServe():
		return "perhaps " + st.OtherData(st.GetNode()) + lacking
	}
	return "no node" + lacking
}
