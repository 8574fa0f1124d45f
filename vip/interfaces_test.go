package vip

import (
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/testkit/testenv"
)

func TestKernel_ChoosesAmongInterfacesInOneSubnet(t *testing.T) {
	t.Parallel()
	s := newSegment(t, "a")
	s.ip("sw", "link add q0 type veth peer name wlan0 netns "+s.ns("a"))
	s.ip("sw", "link set q0 master br0 up")
	s.ip("a", "link set wlan0 up")
	s.ip("a", "addr add 10.77.0.101/24 dev wlan0 metric 600")

	a := s.start("a", "node a")
	s.serve("a", a)
	onlyOn := func(name string) {
		t.Helper()
		testenv.Until(t, "the address is only on "+name, func() bool {
			there := s.ip("a", "-o addr show to "+vip4.String())
			return strings.Count(there, "\n") == 1 && strings.Contains(there, name)
		})
	}
	onlyOn("eth0")

	s.ip("a", "addr add "+memberAddress.String()+"/24 dev wlan0 metric 600")
	onlyOn("wlan0")

	s.ip("a", "addr del "+memberAddress.String()+"/24 dev wlan0")
	onlyOn("eth0")

	s.ip("a", "route del 10.77.0.0/24 dev eth0")
	onlyOn("wlan0")

	if st := a.status()[0]; st.Problem != "" || st.Conflicts != 0 || len(st.MACs) != 2 {
		t.Errorf("status = %+v, want no problem and two hardware addresses", st)
	}
}

func TestKeeper_WithdrawsConflictWithPeersNewInterface(t *testing.T) {
	var reportedAt time.Time
	inBubble(t, func(t *testing.T, r *rig) {
		r.host.set(func(h *fakeHost) { h.owner = strangerMAC })
		r.after(2 * idleEvery)
		if s := r.Status()[0]; !s.Unusable {
			t.Errorf("before the report: %+v, want a conflict", s)
		}

		r.after(time.Until(reportedAt) + 2*checkEvery)
		if s := r.Status()[0]; s.Unusable || s.Problem != "" {
			t.Errorf("after the report: %+v, want no problem", s)
		}
	}, func(c *Config) {
		reportedAt = time.Now().Add(7 * time.Second)
		c.PeerMACs = func(netip.Addr) []string {
			if time.Now().Before(reportedAt) {
				return []string{peerMAC}
			}
			return []string{peerMAC, strangerMAC}
		}
	})
}

func TestHardwareAddresses_PodsDisplaceNoInterface(t *testing.T) {
	for bridged, want := range map[bool]int{true: 1, false: maxMACs} {
		var all []Interface
		for pod := range byte(110) {
			all = append(all, Interface{MAC: net.HardwareAddr{2, 0, 0, 0, 1, pod}, BridgePort: bridged})
		}
		all = append(all, newFakeHost("192.0.2.10/24").all...)

		if got := hardwareAddresses(all); len(got) != want || !slices.Contains(got, hostMAC.String()) {
			t.Errorf("hardwareAddresses() = %v, want %d with %s", got, want, hostMAC)
		}
	}
}
