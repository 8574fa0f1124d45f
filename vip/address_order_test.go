package vip

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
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

// reorderWithin is the documented time in which the virtual address gets behind the host's own.
const reorderWithin = time.Second

// awaitOrder waits until the virtual address is global, and follows the host's primary addresses.
func (s *segmentNet) awaitOrder(host string) {
	s.t.Helper()
	for began := time.Now(); ; time.Sleep(5 * time.Millisecond) {
		late := time.Since(began) > reorderWithin+s.stalls.Since(began)
		there := strings.Split(strings.TrimSpace(s.ip(host, "-4 -o addr show dev eth0 primary")), "\n")
		if strings.Contains(there[len(there)-1], vip4.String()+"/32 scope global") {
			return
		}
		if late {
			s.t.Fatalf("after %v, the virtual address isn't last:\n%s", reorderWithin, strings.Join(there, "\n"))
		}
	}
}

// DHCP or an operator removes and adds the host's addresses at random. The same happens on a host
// without kineshim. Within a second, both have the same own addresses, and choose the same of them.
func TestKernel_HostAddressStaysFirst(t *testing.T) {
	for seed, promote := range []string{"0", "1"} {
		t.Run("promote_secondaries="+promote, func(t *testing.T) {
			s, plain := newSegment(t, "a"), newSegment(t, "a")
			onBoth := func(script string) {
				t.Log(script)
				s.run("ip", "netns", "exec", s.ns("a"), "sh", "-ec", script)
				s.run("ip", "netns", "exec", plain.ns("a"), "sh", "-ec", script)
			}
			onBoth("echo " + promote + " >/proc/sys/net/ipv4/conf/eth0/promote_secondaries")

			a, chooser, plainChooser := s.start("a", "node a"), s.start("a", "choose"), plain.start("a", "choose")
			s.serve("a", a)

			random := rand.New(rand.NewPCG(uint64(seed), 0))
			addresses := []string{"10.77.0.1/24", "10.77.0.3/24", "10.99.0.1/24"}
			for range 30 {
				address := addresses[random.IntN(len(addresses))]
				add, del := "ip addr add "+address+" dev eth0;", "ip addr del "+address+" dev eth0;"
				switch {
				case !slices.Contains(plainChooser.choose().Listed, address):
					onBoth(add)
				case random.IntN(2) == 0:
					onBoth(del + add)
				default:
					onBoth(del)
				}
				if len(plainChooser.choose().Listed) == 0 {
					continue
				}

				s.awaitOrder("a")
				onBoth("ip route replace default via 10.77.0.2 dev eth0 onlink; ip route replace 198.51.100.0/24 dev eth0")

				got, want := chooser.choose(), plainChooser.choose()
				own := slices.DeleteFunc(got.Listed, func(a string) bool { return a == vip4.String()+"/32" })
				if got.Node[0] != want.Node[0] || !slices.Equal(own, want.Listed) {
					t.Fatalf("Kubernetes chooses %s of %v; want %s of %v", got.Node[0], own, want.Node[0], want.Listed)
				}
				for _, to := range []string{"198.51.100.7", "192.0.2.7", "10.77.0.2"} {
					if got, want := s.ip("a", "route get "+to), plain.ip("a", "route get "+to); got != want {
						t.Fatalf("the route is %q, want %q", got, want)
					}
				}
			}

			a.say("close")
			testenv.Until(t, "nothing is left", func() bool {
				return slices.Equal(chooser.choose().Listed, plainChooser.choose().Listed)
			})
		})
	}
}

// kernel returns a Kernel that changes the host's addresses, and the place of vip4 there.
func (s *segmentNet) kernel(host string) (*Kernel, Place) {
	s.t.Helper()
	ns, err := netns.GetFromName(s.ns(host))
	if err != nil {
		s.t.Fatal(err)
	}
	defer ns.Close()

	handle, err := netlink.NewHandleAt(ns, unix.NETLINK_ROUTE)
	if err != nil {
		s.t.Fatal(err)
	}
	k := &Kernel{handle: handle}
	s.t.Cleanup(k.Close)

	link, err := handle.LinkByName("eth0")
	if err != nil {
		s.t.Fatal(err)
	}
	return k, Place{Address: netip.PrefixFrom(vip4, 32), Interface: "eth0", Index: link.Attrs().Index}
}

// A renewal doesn't leave the virtual address alone on an interface that has just lost its own,
// where Avahi would publish it. In all other cases, above all in a takeover, it is there at once.
func TestKernel_WaitsForOwnAddress(t *testing.T) {
	s := newSegment(t, "a")
	s.ip("a", "-4 addr flush dev eth0")
	k, p := s.kernel("a")

	var hasOwn, hadOwn bool // hadOwn: since the virtual address was taken
	random := rand.New(rand.NewPCG(1, 0))
	events := []string{"renewal", "takeover", "own address added", "own address removed", "all removed"}
	for range 100 {
		event := events[random.IntN(len(events))]
		t.Log(event)
		switch event {
		case "takeover":
			if err := k.Remove(p); err != nil {
				t.Fatal(err)
			}
			hadOwn = false
		case "own address added":
			s.ip("a", "addr replace 10.77.0.1/24 dev eth0")
			hasOwn = true
		case "own address removed":
			s.ip("a", "-4 addr flush dev eth0 to 10.77.0.1/32")
			hasOwn = false
		case "all removed":
			s.ip("a", "-4 addr flush dev eth0")
			hasOwn = false
		}
		hadOwn = hadOwn || hasOwn

		if err := k.Put(p); err != nil {
			t.Fatal(err)
		}
		if got, want := s.has("a", vip4), hasOwn || !hadOwn; got != want {
			t.Fatalf("the virtual address is there: %v, want %v\n%s", got, want, s.ip("a", "-4 addr show dev eth0"))
		}
	}
}

// With its last address, an interface loses its routes, and programs that watch addresses are
// notified.
func TestKernel_RenewsOnlyAddressInPlace(t *testing.T) {
	s := newSegment(t, "a")
	a := s.start("a", "node a")
	s.serve("a", a)
	s.ip("a", "addr del 10.77.0.1/24 dev eth0")
	time.Sleep(ownAddressWait)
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
	s.awaitOrder("a")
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
			case "host":
				a.Scope = unix.RT_SCOPE_HOST
			}
		}
		return a
	}
	const own, vip, other = "10.77.0.1/24", "10.77.0.50/32 ours", "10.77.0.51/32 ours"
	const global, host = unix.RT_SCOPE_UNIVERSE, unix.RT_SCOPE_HOST
	for name, c := range map[string]struct {
		there     []string
		scope     int
		misplaced bool
	}{
		"nothing is there yet":           {[]string{own}, global, false},
		"as it is put":                   {[]string{own, vip}, global, false},
		"before another virtual address": {[]string{own, vip, other}, global, false},
		"before a secondary address":     {[]string{own, vip, "10.77.0.2/24 secondary"}, global, false},
		"before another subnet":          {[]string{own, vip, "10.78.0.1/24"}, global, true},
		"the host's has gone":            {[]string{other, vip}, host, true},
		"only a link-local one is left":  {[]string{"169.254.9.9/16", vip}, host, true},
		"the host's is still gone":       {[]string{vip + " host"}, host, false},
		"the host's is back":             {[]string{vip + " host", own}, global, true},
		"the host's is back at once":     {[]string{vip, own}, global, true},
	} {
		var there []netlink.Addr
		for _, text := range c.there {
			there = append(there, entry(text))
		}

		if scope, misplaced := arrange(there, vip4); scope != c.scope || misplaced != c.misplaced {
			t.Errorf("%s: arrange() = %d, %v; want %d, %v", name, scope, misplaced, c.scope, c.misplaced)
		}
	}
}
