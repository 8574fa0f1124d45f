package hostfirewall

import (
	"net/netip"
	"slices"
	"testing"

	"kineshim/internal/netio/subnets"
)

func locationOf(own, server string) location {
	return location{
		subnets: []subnets.Subnet{{Prefix: netip.MustParsePrefix(own), Interface: "eth0"}},
		servers: []netip.Addr{netip.MustParseAddr(server)},
	}
}

func TestRules_AdmitNoStrangers(t *testing.T) {
	const pods = "10.42.0.0/16"
	for name, c := range map[string]struct{ own, server, sources, trusted string }{
		"a LAN":               {"192.168.1.10/24", "192.168.1.11", "192.168.1.0/24", pods},
		"a routed server":     {"192.168.1.10/24", "192.168.2.11", "192.168.1.0/24, 192.168.2.11/32", pods},
		"a provider's subnet": {"203.0.113.10/24", "203.0.113.11", "203.0.113.11/32", pods},
		"a tunnel":            {"10.99.0.1/32", "10.99.0.2", "10.99.0.2/32", pods},
		"IPv6":                {"2001:db8::1/64", "2001:db8::2", "2001:db8::/64", pods},
		"a LAN in the range":  {"10.42.0.1/24", "10.42.0.2", "10.42.0.0/24", ""},
	} {
		r := newRules(Needs{Trusted: []netip.Prefix{netip.MustParsePrefix(pods)}}, locationOf(c.own, c.server))
		if list(r.sources) != c.sources || list(r.trusted) != c.trusted {
			t.Errorf("%s: sources %v, trusted %v; want [%s], [%s]", name, r.sources, r.trusted, c.sources, c.trusted)
		}
	}
}

func TestSelectZones_OnlyThoseOfTheMembers(t *testing.T) {
	for active, want := range map[string][]string{
		"": {"public"},
		"public (default)\n  interfaces: wlan0 eth0":             {"public"},
		"external\n  interfaces: eth1\nhome\n  interfaces: eth0": {"home"},
		"work\n  sources: ipset:office 192.168.1.11":             {"work", "public"},
		"trusted\n  sources: 10.42.0.0/16":                       {"public"},
		"drop\n  sources: 192.168.1.66":                          {"public"},
	} {
		got := selectZones(active, "public", locationOf("192.168.1.10/24", "192.168.1.11"))
		if !slices.Equal(got, want) {
			t.Errorf("selectZones(%q) = %v, want %v", active, got, want)
		}
	}
}
