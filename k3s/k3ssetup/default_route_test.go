package k3ssetup

import (
	"strings"
	"testing"

	"kineshim/k3s/k3sconfig"
	"kineshim/testkit/k3stest"
	"kineshim/testkit/testenv"
)

// twoLinks is a server with a lease on the LAN, and an uplink of its own.
const twoLinks = `ip link add eth0 up type veth peer name lte0; ip link set lte0 up
	ip address add 192.168.1.10/24 dev eth0 valid_lft 600 preferred_lft 600
	ip address add 100.64.0.2/24 dev lte0
`

func TestWarnOfRoute_RealRoutes(t *testing.T) {
	const (
		lan, uplink = "ip route add default via 192.168.1.1", "ip route add default via 100.64.0.1"
		ipv6        = "ip address add fd00::10/64 dev eth0 nodad; ip -6 route add default via fd00::1"
		line        = "\n\n  flannel-iface: eth0\n"
	)
	for name, c := range map[string]struct {
		routes, file string
		hasData      bool
		want         string
	}{
		"a default installation":  {routes: lan},
		"a spare uplink":          {routes: uplink + " metric 700;" + lan + " metric 100"},
		"no route":                {want: "no default route for IPv4"},
		"only in another table":   {routes: lan + " table 52", want: "no default route for IPv4"},
		"only in another family":  {routes: ipv6, want: "no default route for IPv4"},
		"an IPv6 cluster":         {routes: ipv6 + ";" + uplink, file: "cluster-cidr: fd00:42::/56"},
		"another link":            {routes: uplink, want: line},
		"a preferred uplink":      {routes: lan + " metric 700;" + uplink + " metric 100", want: line},
		"a black hole":            {routes: "ip route add blackhole default", want: line},
		"a running k3s":           {routes: uplink, hasData: true, want: line + "  node-ip: 192.168.1.10\n"},
		"the operator's link":     {routes: lan, file: "flannel-iface: lte0"},
		"the operator's address":  {routes: uplink, file: "node-ip: 100.64.0.2"},
		"the same, on other link": {routes: lan, file: "node-ip: 100.64.0.2", want: "flannel-iface: lte0"},
		"no flannel":              {routes: uplink, file: "flannel-backend: none"},
	} {
		t.Run(name, func(t *testing.T) {
			testenv.PrivateNetwork(t, twoLinks+c.routes)
			root, cfg := t.TempDir(), nodeAt(t, "192.168.1.10", withVIP)
			if c.hasData {
				k3stest.WriteFiles(t, root, map[string]string{k3stest.ServerDir + "token": "a"})
			}
			warnings := func(file string) (all string) {
				k3stest.WriteFiles(t, root, map[string]string{k3sconfig.DefaultFile: file})
				WarnOfRoute(cfg, inspect(t, root), func(text string) { all += text })
				return all
			}

			got := warnings(c.file)
			if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
				t.Fatalf("got %q, want %q", got, c.want)
			}

			_, lines, hasLines := strings.Cut(got, "\n\n")
			if !hasLines {
				return
			}
			if left := warnings(c.file + strings.ReplaceAll("\n"+lines, "\n  ", "\n")); left != "" {
				t.Errorf("after the remedy: %s", left)
			}
			if err := RequireNodeIP(cfg, inspect(t, root)); err != nil {
				t.Errorf("after the remedy: %v", err)
			}
		})
	}
}
