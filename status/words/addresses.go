package words

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
)

var addressesWords = table{
	entries:   addressesEntries,
	sentences: []sentence{on(troubledAddresses), on(unheldAddresses), on(absentAddresses), on(movedMember)},
}

var addressesEntries = entries{
	healthcode.AddressNotHeld: {
		Meaning: "The primary serves without a virtual address, so the clients of that address can't connect.",
		Remedy:  "See [the address's status messages](../set-up/address.md#status-messages).",
	},
	healthcode.AddressTrouble: {
		Meaning: "A server can't hold a virtual address or gets no answer from it, another host claims it, " +
			"or its hook fails.",
		Remedy: "See [the address's status messages](../set-up/address.md#status-messages).",
	},
	healthcode.ListenAddressAbsent: {
		Meaning: "A member lacks an address on which it should listen. It serves on its other addresses.",
		Remedy: "Check that interface's cable and settings; no restart is needed. If the machine has a new address, " +
			"[configure it](../operate/maintenance.md#change-ip-addresses).",
	},
}

func troubledAddresses(c health.Condition, p observed.TroubledAddresses) health.Condition {
	name := c.Subject
	for _, a := range p.Problems {
		c = c.Because(fmt.Sprintf("%s on %s: %s", a.Name, name, a.Err))
	}
	for _, a := range p.Hooks {
		c = c.Because(fmt.Sprintf("the hook for %s on %s: %s", a.Name, name, a.Err))
	}

	switch {
	case p.UnpluggedLink != "":
		return c.Say("%s on %s has no carrier.", p.UnpluggedLink, name).Do(fmt.Sprintf(
			"check the cable and the switch port of %s on %s, and then read the status again", p.UnpluggedLink, name))
	case len(p.Unanswered) > 0:
		return c.Say("%s gets no answer from the virtual address %s.", name, strings.Join(p.Unanswered, " and ")).Do(
			"allow the virtual address and ARP probes for both servers, in the hypervisor's IP filter or on the switch",
			fmt.Sprintf("until then, if other machines can't reach %s either: sudo shimctl promote %s",
				p.Unanswered[0], name))
	}
	return c.Say("A virtual address has a problem on %s.", name).
		Do("see the table of virtual addresses in shimctl status, and run shimctl doctor on " + name)
}

func unheldAddresses(c health.Condition, p observed.UnheldAddresses) health.Condition {
	if len(p.NotTaken) > 0 {
		c = c.Do("on " + c.Subject + ": sudo shimctl doctor")
	}
	for _, address := range p.NotListed {
		c = c.Do(fmt.Sprintf("%s lacks %s in vips: give both servers the same list", c.Subject, address))
	}
	all := slices.Concat(p.NotTaken, p.NotListed)
	return c.Say("No server holds the virtual address %s.", strings.Join(all, " or "))
}

func absentAddresses(c health.Condition, p observed.AbsentAddresses) health.Condition {
	for _, a := range p.Absent {
		c = c.Because(fmt.Sprintf("%s can't listen on %s: %s", c.Subject, a.Name, a.Err))
	}
	if p.Move.From != "" {
		return movedMember(c, p.Move)
	}
	return c.Say("%s lacks an address on which it should listen.", c.Subject).
		Do("on " + c.Subject + ", check the cable and the address (ip -brief address). " +
			"It listens there as soon as the address appears").
		OrElse("on " + c.Subject + ": if this machine has a new address, " +
			"see docs/operate/maintenance.md#change-ip-addresses")
}

// movedMember has a remedy that needs no majority.
func movedMember(c health.Condition, p observed.MovedMember) health.Condition {
	oldHost, _, _ := net.SplitHostPort(p.Known)
	c = c.Say("%s connects from %s, but is known at %s.", c.Subject, p.From, oldHost)

	if _, err := netip.ParseAddr(oldHost); err != nil {
		c = c.Do(fmt.Sprintf("make %s resolve to %s on all members, in DNS or /etc/hosts", oldHost, p.From))
	} else {
		c = c.Do(fmt.Sprintf("give %s the address %s again, and reserve it in the router", c.Subject, oldHost))
		c = c.Do(keepNewAddress(c.Subject, oldHost, p)...)
	}

	return c.OrElse(fmt.Sprintf("if %s has not moved, but has two addresses or is behind NAT: open %s in the firewall",
		c.Subject, p.Known))
}

// keepNewAddress returns the steps that make a member's new addresses known.
func keepNewAddress(name, oldHost string, p observed.MovedMember) []string {
	files, entry := "kineshim.yaml on each running server", fmt.Sprintf("raft: '%s'", p.Raft)
	last := "or, if both servers are running: shimctl witness replace"
	if p.IsServer {
		files += " and to raftwitness.yaml"
		entry += fmt.Sprintf(", peer: '%s', postgres: '%s'", p.Peer, p.Postgres)
		last = "k3s needs the new address too: see docs/operate/maintenance.md#change-ip-addresses"
	}

	return []string{
		fmt.Sprintf("or keep the new address: add this to %s, and restart those services: members: {%s: {%s}}",
			files, name, entry),
		fmt.Sprintf("if a member's file already has %s, replace that address there instead", oldHost),
		last,
	}
}
