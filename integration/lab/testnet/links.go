package testnet

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Cut is a direction in which the switch drops packets: all, or only those that an expression of
// nft(8) matches, such as "meta length > 1400".
type Cut struct{ From, To, Only string }

// Cut adds cuts, all at the same moment.
func (s *Network) Cut(cuts ...Cut) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cuts = append(s.cuts, cuts...)
	return s.apply()
}

// Heal removes the given cuts at the same moment. One that was added twice stays until it is
// removed twice.
func (s *Network) Heal(cuts ...Cut) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range cuts {
		if i := slices.Index(s.cuts, c); i >= 0 {
			s.cuts = slices.Delete(s.cuts, i, i+1)
		}
	}
	return s.apply()
}

// HealAll removes all cuts at the same moment.
func (s *Network) HealAll() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cuts = nil
	return s.apply()
}

// apply makes the switch's rules match cuts, in one transaction. s.mu is held.
func (s *Network) apply() error {
	var switched, routed []string
	for _, c := range s.cuts {
		switch {
		case s.isOffSite(c.From):
			routed = append(routed, fmt.Sprintf("iifname wan ip daddr %s %s drop", s.Address(c.To), c.Only))
		case s.isOffSite(c.To):
			routed = append(routed, fmt.Sprintf("ip saddr %s oifname wan %s drop", s.Address(c.From), c.Only))
		default:
			switched = append(switched, fmt.Sprintf("iifname %q oifname %q %s drop", c.From, c.To, c.Only))
		}
	}
	if s.offSiteUnplugged {
		routed = append(routed, "iifname wan drop", "oifname wan drop")
	}

	_, err := s.Run(Switch, forwardRules("bridge", switched)+forwardRules("ip", routed), "nft", "-f", "-")
	return err
}

// forwardRules returns the commands that replace the lab's rules in a family of nft(8).
func forwardRules(family string, rules []string) string {
	slices.Sort(rules)
	return fmt.Sprintf(`add table %s lab
delete table %[1]s lab
table %[1]s lab {
	chain forward {
		type filter hook forward priority 0; policy accept;
		%s
	}
}
`, family, strings.Join(slices.Compact(rules), "\n"))
}

func (s *Network) isOffSite(host string) bool { return s.Uplink != nil && s.Uplink.host == host }

// plugOffSite connects or disconnects the host outside the site. Its interface stays up, since it would
// lose its route.
func (s *Network) plugOffSite(plugged bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.offSiteUnplugged = !plugged
	return s.apply()
}

// Both returns a cut in both directions.
func Both(x, y string) []Cut { return []Cut{{From: x, To: y}, {From: y, To: x}} }

// Around returns the cuts that isolate a host from all the others named.
func Around(host string, others ...string) []Cut {
	var out []Cut
	for _, o := range others {
		if o != host {
			out = append(out, Both(host, o)...)
		}
	}
	return out
}

// SetInterface takes the host's own interface down or up.
func (s *Network) SetInterface(host string, up bool) error {
	if s.isOffSite(host) {
		return s.plugOffSite(up)
	}

	ns := s.namespace(host)
	_, err := command("ip", "-n", ns, "link", "set", "dev", Interface, upOrDown[up])
	if err != nil || !up {
		return err
	}

	// The kernel has removed the interface's IPv6 addresses and routes. A network manager would restore them.
	_, err = command("ip", "-n", ns, "addr", "replace", s.Address6(host)+"/64", "dev", Interface, "nodad")
	if s.Uplink != nil && slices.Contains(s.Uplink.routed, host) {
		err = errors.Join(err, s.Uplink.setDefaultRoute(host))
	}
	return err
}

// SetPort takes the switch's port of one host down, as if its cable were pulled, or up.
func (s *Network) SetPort(host string, up bool) error {
	if s.isOffSite(host) {
		return s.plugOffSite(up)
	}

	_, err := command("ip", "-n", s.namespace(Switch), "link", "set", "dev", host, upOrDown[up])
	return err
}

var upOrDown = map[bool]string{true: "up", false: "down"}
