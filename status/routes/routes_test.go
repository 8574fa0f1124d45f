package routes

import (
	"net/netip"
	"strings"
	"testing"

	"kineshim/internal/health"
	"kineshim/testkit/testenv"
)

const network = `ip link add eth0 type veth peer name mesh0
	ip link set eth0 up; ip address add 10.0.0.1/24 dev eth0; ip address add fd00::1/64 dev eth0 nodad
	ip link set mesh0 up; ip address add 100.64.0.1/24 dev mesh0
`

func TestCheck_RealRoutes(t *testing.T) {
	for name, c := range map[string]struct{ server, witness, script, want string }{
		"one LAN":          {"10.0.0.2", "10.0.0.3", "", ""},
		"no route":         {"10.0.0.2", "10.9.0.3", "", ""},
		"a blackhole":      {"10.0.0.2", "10.9.0.3", "ip route add blackhole 10.9.0.0/24", ""},
		"prohibited":       {"10.0.0.2", "10.9.0.3", "ip route add prohibit 10.9.0.0/24", ""},
		"behind a router":  {"10.0.0.2", "10.9.0.3", "ip route add default via 10.0.0.254", ""},
		"behind a server":  {"10.0.0.2", "10.9.0.3", "ip route add default via 10.0.0.2", "route_through_member (a)"},
		"behind a witness": {"fd09::2", "fd00::3", "ip route add fd09::/64 via fd00::3", "route_through_member (a)"},
		"a subnet router": {"10.0.0.2", "10.0.0.3",
			"ip route add 10.0.0.0/24 via 100.64.0.2 table 52; ip rule add priority 5270 lookup 52",
			"route_through_tunnel (a)"},
	} {
		t.Run(name, func(t *testing.T) {
			testenv.PrivateNetwork(t, network+c.script)
			all := check("a", map[string]netip.Addr{"b": netip.MustParseAddr(c.server), "w": netip.MustParseAddr(c.witness)})
			open := health.Report(all).Where(func(c health.Condition) bool { return c.Status != health.OK })
			if strings.Join(open.Keys(), " ") != c.want || len(open.Where(health.Condition.Fails)) != len(open) {
				t.Errorf("%+v", all)
			}
		})
	}
}
