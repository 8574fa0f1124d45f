package setup

import (
	"fmt"
	"io"
	"net/netip"
	"slices"

	"kineshim/internal/netio/subnets"
	"kineshim/raftwitness/join"
	"kineshim/raftwitness/member"
)

// PrintAddress names the address that a join with a token has stored. After an interruption, or for
// a replacement, it may not be the earlier one.
func PrintAddress(w io.Writer, id member.Identity) {
	fmt.Fprintf(w, "Its address in the cluster is %s.\n", join.HostOf(id.Self().Raft))
}

// WarnOfDynamicAddresses warns of each of this member's own addresses that may not last. They have
// ports. Names are skipped, because a name can follow its machine.
func WarnOfDynamicAddresses(warn func(string), own ...string) {
	local, err := subnets.Usable()
	if err != nil {
		warn(err.Error())
	}

	for _, a := range local {
		isOwn := slices.ContainsFunc(own, func(address string) bool {
			at, err := netip.ParseAddrPort(address)
			return err == nil && at.Addr() == a.IP()
		})
		if !isOwn || a.Risk() == "" {
			continue
		}

		warn(fmt.Sprintf("this member's address %s %s. The other members would then lose contact with it: give %s "+
			"a static address, such as a ULA (fd00::/8), and pass that with --advertise. To change the address of a "+
			"machine that has joined, see docs/operate/maintenance.md#change-ip-addresses", a.IP(), a.Risk(), a.Interface))
	}
}
