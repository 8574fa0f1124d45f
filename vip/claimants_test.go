package vip

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/vishvananda/netns"

	"kineshim/testkit/testenv"
)

// in runs f on a thread in the host's namespace.
func (s *segmentNet) in(host string, f func() error) {
	s.t.Helper()
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread exits with the goroutine
		ns, err := netns.GetFromName(s.ns(host))
		if err == nil {
			defer ns.Close()
			err = netns.Set(ns)
		}
		if err == nil {
			err = f()
		}
		done <- err
	}()
	if err := <-done; err != nil {
		s.t.Fatal(err)
	}
}

func (s *segmentNet) claimants(host, port string) (c Claimants) {
	s.t.Helper()
	s.in(host, func() (err error) {
		var k Kernel
		defer k.Close()
		c, err = k.Claimants(s.t.Context(), netip.MustParseAddrPort(port))
		return err
	})
	return c
}

// layouts change a healthy host, whose addresses end in n.
var layouts = map[string]func(s *segmentNet, host string, n int){
	"one interface":                         func(*segmentNet, string, int) {},
	"a second interface without an address": func(s *segmentNet, host string, _ int) { s.addInterface(host) },
	"a second interface in the subnet": func(s *segmentNet, host string, n int) {
		s.addInterface(host)
		s.ip(host, fmt.Sprintf("addr add 10.77.0.%d/24 dev eth1 metric 600", 100+n))
	},
	"a second interface and strict reverse path filtering": func(s *segmentNet, host string, n int) {
		s.addInterface(host)
		s.ip(host, fmt.Sprintf("addr add 10.77.0.%d/24 dev eth1 metric 600", 100+n))
		s.run("ip", "netns", "exec", s.ns(host), "sh", "-c", "echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter")
	},
	"a bridge": func(s *segmentNet, host string, n int) {
		s.ip(host, fmt.Sprintf("link add br0 address 02:00:00:00:01:%02x type bridge forward_delay 0", n))
		s.ip(host, "addr flush dev eth0")
		s.ip(host, "link set eth0 master br0")
		s.ip(host, "link set br0 up")
		s.ip(host, fmt.Sprintf("addr add 10.77.0.%d/24 dev br0", n))
		s.ip(host, fmt.Sprintf("addr add fd77::%d/64 dev br0 nodad", n))
	},
}

func (s *segmentNet) addInterface(host string) {
	s.ip("sw", fmt.Sprintf("link add %s1 type veth peer name eth1 netns %s", host, s.ns(host)))
	s.ip("sw", fmt.Sprintf("link set %s1 master br0 up", host))
	s.ip(host, "link set eth1 up")
}

// strangers returns the MACs that doctor would name.
func (c Claimants) strangers() []string {
	if !c.Own && len(c.MACs) == 1 {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(c.MACs), func(mac string) bool { return slices.Contains(c.Accepts, mac) })
}

func TestClaimants_FindsOnlyOtherDevices(t *testing.T) {
	names := slices.Sorted(maps.Keys(layouts))
	shift := rand.N(len(names)) // each layout is tried on both hosts; the name of the test has the pair

	for i, ofMember := range names {
		ofAsker := names[(i+shift)%len(names)]
		t.Run(ofAsker+" asks "+ofMember, func(t *testing.T) {
			t.Parallel()
			s := newSegment(t, "a", "w", "tv")
			layouts[ofAsker](s, "a", 1)
			layouts[ofMember](s, "w", 2)
			s.in("w", func() error {
				ln, err := net.Listen("tcp4", "10.77.0.2:2384")
				if err == nil {
					t.Cleanup(func() { ln.Close() })
				}
				return err
			})
			testenv.Until(t, "the links are up", func() bool {
				links := s.ip("a", "-br link") + s.ip("w", "-br link") + s.ip("sw", "-br link")
				return !strings.Contains(links, "NO-CARRIER")
			})

			ipv4, ipv6 := []string{"10.77.0.1:2384", "10.77.0.2:2384"}, []string{"[fd77::1]:2384", "[fd77::2]:2384"}
			for _, port := range slices.Concat(ipv4, ipv6) {
				if c := s.claimants("a", port); len(c.strangers()) > 0 || c.Own != (len(c.MACs) == 0) {
					t.Errorf("healthy %s: %+v", port, c)
				}
			}

			// One address at a time: a host ignores requests from its own address.
			tv := s.mac("tv")
			for _, port := range slices.Concat(ipv4, ipv6) {
				addr := netip.MustParseAddrPort(port).Addr()
				taken := fmt.Sprintf("%s/%d dev eth0", addr, addr.BitLen())
				s.ip("tv", "addr add "+taken+map[bool]string{true: " nodad"}[addr.Is6()])

				c := s.claimants("a", port)
				canTell := addr.Is4() || c.Own
				if got := c.strangers(); !slices.Contains(got, tv) || (canTell && len(got) != 1) {
					t.Errorf("%s is taken by %s: %+v", port, tv, c)
				}
				s.ip("tv", "addr del "+taken)
			}
		})
	}
}

func TestClaimants_SkipsAddressesElsewhere(t *testing.T) {
	s := newSegment(t, "a")
	s.ip("a", "route add default via 10.77.0.254")
	s.in("a", func() error {
		var k Kernel
		defer k.Close()
		for _, port := range []string{"127.0.0.1:2384", "127.0.0.2:2384", "203.0.113.10:2384", "[2001:db8::1]:2384"} {
			if _, err := k.Claimants(t.Context(), netip.MustParseAddrPort(port)); !errors.Is(err, ErrNotNeighbor) {
				t.Errorf("Claimants(%s) = %v; want %v", port, err, ErrNotNeighbor)
			}
		}
		return nil
	})
}
