package vip

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	apinet "k8s.io/apimachinery/pkg/util/net"

	"kineshim/testkit/testenv"
)

// chosen is what Kubernetes' programs consider the host's own addresses.
type chosen struct {
	// Node is what k3s gives a node without --node-ip: the first address, and on a host with both
	// families the IPv6 address too.
	Node []string
	// Listed are the interface's global addresses in order.
	Listed []string
}

// chooseHelper prints its choice for each line on its standard input.
func chooseHelper() {
	for line := make([]byte, 64); ; {
		if _, err := os.Stdin.Read(line); err != nil {
			return
		}
		var c chosen
		if ip, err := apinet.ChooseHostInterface(); err == nil {
			c.Node = append(c.Node, ip.String())
		}
		if ip, err := apinet.ResolveBindAddress(net.IPv6loopback); err == nil && ip.To4() == nil {
			c.Node = append(c.Node, ip.String())
		}
		if eth, err := net.InterfaceByName("eth0"); err == nil {
			all, _ := eth.Addrs() // without addresses, there is nothing to choose
			for _, a := range all {
				if ip := a.(*net.IPNet).IP; ip.IsGlobalUnicast() && ip.To4() != nil {
					c.Listed = append(c.Listed, a.String())
				}
			}
		}
		b, err := json.Marshal(c)
		if err != nil {
			panic(err)
		}
		fmt.Println(string(b))
	}
}

func (h *helper) choose() chosen {
	h.t.Helper()
	h.say("?")
	select {
	case line := <-h.lines:
		var c chosen
		if err := json.Unmarshal([]byte(line), &c); err != nil {
			h.t.Fatalf("%v: %q", err, line)
		}
		return c
	case <-time.After(20 * time.Second):
		h.t.Fatal("no choice")
		return chosen{}
	}
}

// DHCP may remove the host's address and add it again, with and without promotion of secondary
// addresses. At no time may the virtual address be mistaken for the host's own, or be the source of
// a connection.
func TestKernel_HostAddressStaysFirst(t *testing.T) {
	for _, promote := range []string{"0", "1"} {
		t.Run("promote_secondaries="+promote, func(t *testing.T) {
			s := newSegment(t, "a", "c")
			s.run("ip", "netns", "exec", s.ns("a"), "sh", "-c",
				"echo "+promote+" >/proc/sys/net/ipv4/conf/eth0/promote_secondaries")
			s.ip("a", "route add default via 10.77.0.2")
			s.ip("a", "route add 198.51.100.0/24 dev eth0")
			a, chooser := s.start("a", "node a"), s.start("a", "choose")
			s.serve("a", a)
			own := func(when, ip string) {
				t.Helper()
				if c := chooser.choose(); len(c.Node) == 0 || c.Node[0] != ip {
					t.Errorf("%s: Kubernetes would take %v for the host's own; listed are %v", when, c.Node, c.Listed)
				}
				for _, to := range []string{"198.51.100.7", "192.0.2.7", "10.77.0.2"} {
					if got := s.ip("a", "route get "+to); !strings.Contains(got, "src "+ip+" ") {
						t.Errorf("%s: to %s: %s", when, to, got)
					}
				}
			}
			own("at first", "10.77.0.1")
			for range 5 {
				s.ip("a", "addr del 10.77.0.1/24 dev eth0")
				s.ip("a", "addr add 10.77.0.1/24 dev eth0")
				own("renewed", "10.77.0.1")
			}
			s.ip("a", "addr add 10.77.0.3/24 dev eth0")
			own("with a second one", "10.77.0.1")
			testenv.Until(t, "the virtual address is the last again, and the host's the first with its prefix", func() bool {
				c := chooser.choose()
				n := len(c.Listed)
				return n > 2 && c.Listed[0] == "10.77.0.1/24" && strings.HasPrefix(c.Listed[n-1], "10.77.0.50/")
			})
			s.ip("a", "addr del 10.77.0.3/24 dev eth0")
			s.ip("a", "addr del 10.77.0.1/24 dev eth0")
			s.ip("a", "addr add 10.77.0.9/24 dev eth0")
			s.ip("a", "route replace default via 10.77.0.2")
			s.ip("a", "route replace 198.51.100.0/24 dev eth0")
			testenv.Until(t, "the new address is known", func() bool { return chooser.choose().Node[0] == "10.77.0.9" })
			own("with another address", "10.77.0.9")
			if !s.has("a", vip4) {
				t.Error("the virtual address was removed")
			}
			a.say("close")
			testenv.Until(t, "nothing is left", func() bool { return len(chooser.choose().Listed) == 1 })
		})
	}
}

// With its last address, an interface loses its routes, and programs that watch addresses are
// notified.
func TestKernel_RenewsOnlyAddressInPlace(t *testing.T) {
	s := newSegment(t, "a")
	a := s.start("a", "node a")
	s.serve("a", a)
	s.ip("a", "addr del 10.77.0.1/24 dev eth0")
	testenv.Until(t, "it is the only one", func() bool {
		there := s.ip("a", "-4 -o addr show dev eth0")
		return strings.Count(there, "inet ") == 1 && strings.Contains(there, vip4.String()+"/32 scope host")
	})
	s.ip("a", "route add 198.51.100.0/24 dev eth0")
	time.Sleep(2 * renewEvery)
	if !strings.Contains(s.ip("a", "route"), "198.51.100.0/24") {
		t.Error("it was removed for a moment")
	}
	time.Sleep(leaseFor + time.Second)
	if !s.has("a", vip4) {
		t.Error("it was not renewed")
	}
	s.ip("a", "addr add 10.77.0.1/24 dev eth0")
	testenv.Until(t, "it is secondary again", func() bool {
		return strings.Contains(s.ip("a", "-4 -o addr show dev eth0"), vip4.String()+"/32 scope global secondary")
	})
}

func TestArrange(t *testing.T) {
	entry := func(text string) netlink.Addr {
		f := strings.Fields(text)
		ip, n, err := net.ParseCIDR(f[0])
		if err != nil {
			t.Fatal(err)
		}
		a := netlink.Addr{IPNet: &net.IPNet{IP: ip.To4(), Mask: n.Mask}}
		for _, word := range f[1:] {
			switch word {
			case "ours":
				a.Flags |= unix.IFA_F_NOPREFIXROUTE
				a.ValidLft = 2
			case "secondary":
				a.Flags |= unix.IFA_F_SECONDARY
			default:
				a.Peer = &net.IPNet{IP: net.ParseIP(word), Mask: net.CIDRMask(32, 32)}
			}
		}
		return a
	}
	const own, guard, vip = "10.77.0.1/24", "10.77.0.1/32 ours 10.77.0.50", "10.77.0.50/32 ours secondary"
	for name, c := range map[string]struct {
		there   []string
		ordered bool
	}{
		"as it is put": {[]string{own, guard, vip}, true},
		"beside another virtual address": {[]string{own, guard, "10.77.0.1/32 ours 10.77.0.51", vip,
			"10.77.0.51/32 ours secondary"}, true},
		"after a link-local address":         {[]string{"169.254.9.9/16", own, guard, vip}, true},
		"the host's has gone":                {[]string{guard, vip}, true},
		"the host's is back":                 {[]string{guard, own, vip}, false},
		"the host has another one":           {[]string{"10.77.0.2/24", guard, vip}, false},
		"the host has got one more":          {[]string{own, guard, vip, "10.77.0.2/24 secondary"}, false},
		"the guard has gone, it is promoted": {[]string{own, "10.77.0.50/32 ours"}, false},
		"an earlier version's":               {[]string{"10.77.0.50/32 ours", own}, false},
		"nothing is there yet":               {[]string{own}, false},
		"the guard alone":                    {[]string{own, guard}, false},
	} {
		var there []netlink.Addr
		for _, text := range c.there {
			there = append(there, entry(text))
		}
		if got := arrange(there, vip4); got.ordered != c.ordered {
			t.Errorf("%s: ordered %v", name, got.ordered)
		}
	}
}
