package vip

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

const (
	putLine    = "ip addr replace 192.0.2.50/32 dev eth0 valid_lft 2"
	severLine  = "ss -K src 192.0.2.50"
	delLine    = "ip addr del 192.0.2.50/32 dev eth0"
	probeLine  = "arping -D 192.0.2.50"
	tellLine   = "arping -U 192.0.2.50"
	quickEnter = 200 * time.Millisecond
)

func TestKeeper_RemovesStaleAddressAtStart(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		if diff := cmp.Diff([]string{delLine, probeLine}, r.host.log()); diff != "" {
			t.Error(diff)
		}
		if s := r.Status()[0]; s.Held || s.Problem != "" || s.Interface != "eth0" || s.MAC != hostMAC.String() {
			t.Errorf("%+v", s)
		}
	})
}

func TestKeeper_AddsAnnouncesAndRenews(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.host.log()
		r.role.set(1)
		r.after(0)
		// The neighbors were asked a second ago, and are asked again.
		if diff := cmp.Diff([]string{putLine, tellLine, probeLine}, r.host.log()); diff != "" {
			t.Error(diff)
		}
		if s := r.Status()[0]; !s.Held || s.Takeovers != 1 {
			t.Errorf("%+v", s)
		}
		r.after(60 * time.Second)
		if n := r.host.count(tellLine); n != len(announceAt)-1+1 {
			t.Errorf("announced %d times in the minute after the first", n)
		}
		if n := r.host.count(putLine); n < 120 {
			t.Errorf("renewed %d times in a minute", n)
		}
		if !r.host.has(testVIP) {
			t.Error("the kernel has removed it")
		}
	})
}

// The kernel refuses an address with its subnet's prefix beside the machine's own one.
func TestKeeper_AddsHostAddressForAnyPrefix(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.host.log()
		r.role.set(1)
		r.after(0)
		if got := r.host.log(); len(got) == 0 || got[0] != putLine {
			t.Errorf("%v, want %s first", got, putLine)
		}
	}, func(c *Config) { c.VIPs[0].Address = netip.MustParsePrefix(testVIP + "/24") })
}

// While the other node's hardware address is unknown, an earlier answer may have come from that
// node. So the neighbors are asked again.
func TestKeeper_ProbesBeforeAdding(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.host.log()
		r.role.set(1)
		r.after(quickEnter)
		if diff := cmp.Diff([]string{"2 × " + probeLine, putLine, tellLine}, r.host.log()); diff != "" {
			t.Error(diff)
		}
	}, func(c *Config) { c.PeerMACs = nil })
}

// A client that connects while no host has the address tries again only after a second. So the
// address stays until the other node claims it.
func TestKeeper_KeepsAddressUntilPeerClaimsIt(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.role.set(1)
		r.after(time.Second)
		r.host.log()
		r.role.set(0)
		r.after(stayFor - checkEvery)
		if r.host.count(delLine)+r.host.count(tellLine) != 0 || !r.host.has(testVIP) {
			t.Error("it was removed, or is claimed without the role", r.host.log())
		}
		r.host.log()
		r.host.hear(Claim{Address: netip.MustParseAddr(testVIP), MAC: peerMAC})
		r.after(0)
		if diff := cmp.Diff([]string{severLine, delLine}, r.host.log()); diff != "" || r.host.has(testVIP) ||
			r.Status()[0].Held {
			t.Error("still there", diff)
		}
	}, inTouch)
}

// inTouch: the other data node answers.
func inTouch(c *Config) { c.InTouch = func() bool { return true } }

func TestKeeper_RemovesUnclaimedAddressInTime(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.role.set(1)
		r.after(time.Second)
		r.role.set(0)
		r.after(stayFor - checkEvery)
		if !r.host.has(testVIP) {
			t.Error("it was removed too early")
		}
		r.host.log()
		r.after(2 * checkEvery)
		if done := r.host.log(); r.host.has(testVIP) || len(done) < 2 || done[0] != severLine {
			t.Error("still there, or its connections hang", done)
		}
	})
}

// Requests that have waited on the old primary for the new one are answered before the address
// moves. A dead primary has nothing to answer.
func TestKeeper_WaitsBrieflyForOldHolder(t *testing.T) {
	for name, c := range map[string]struct {
		inTouch bool
		after   time.Duration
	}{"it lives": {true, leaveTo}, "it is dead": {false, 0}} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, r *rig) {
				r.role.set(1)
				r.after(0)
				if there := r.host.has(testVIP); there != (c.after == 0) {
					t.Errorf("taken at once: %v", there)
				}
				r.after(c.after)
				if !r.host.has(testVIP) {
					t.Errorf("not taken after %v", c.after)
				}
			}, func(cfg *Config) {
				cfg.InTouch = func() bool { return c.inTouch }
				cfg.PeerHolds = func(netip.Addr) bool { return true }
			})
		})
	}
}

// A process that was stopped while it had the role must not renew the address, since the other node
// has held it for a long time.
func TestKeeper_DoesNotRenewAfterFreeze(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.role.set(1)
		r.after(time.Second)
		r.host.log()
		r.resume(0)
		r.after(checkEvery)
		if diff := cmp.Diff([]string{severLine, delLine}, r.host.log()); diff != "" {
			t.Error(diff)
		}
	})
}

// A solo primary still has the role when it resumes, and may give it up a moment later.
func TestKeeper_DoesNotKeepAddressThatExpiredDuringFreeze(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.role.set(1)
		r.after(time.Second)
		r.resume(1)
		r.after(checkEvery)
		r.role.set(0)
		r.after(0)
		if r.host.has(testVIP) {
			t.Error("the address stays without the role")
		}
	}, inTouch)
}

func TestKeeper_PollsRole(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.role.epoch.Store(1) // without a signal
		r.after(quickEnter + checkEvery)
		if !r.host.has(testVIP) {
			t.Fatal("doesn't take it")
		}
		r.role.epoch.Store(0)
		r.after(checkEvery + stayFor)
		if r.host.has(testVIP) {
			t.Error("not removed")
		}
	})
}

func TestKeeper_RemovesAddressOnShutdown(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.role.set(1)
		r.after(time.Second)
		r.stop()
		if r.host.has(testVIP) {
			t.Error("left behind")
		}
	})
}

// A process that is stopped between its check of the role and its system call must not leave the
// address there, nor announce it.
func TestKeeper_RemovesAddressIfRoleIsLostDuringPut(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.host.log()
		r.host.set(func(h *fakeHost) { h.after = func() { r.role.epoch.Store(0) } })
		r.role.set(1)
		r.after(quickEnter)
		if r.host.has(testVIP) || r.host.count(tellLine) != 0 {
			t.Error(r.host.log())
		}
	})
}

func TestKeeper_ReportsAndYieldsToForeignHolder(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.host.set(func(h *fakeHost) { h.owner = strangerMAC })
		r.after(2 * idleEvery)
		if s := r.Status()[0]; s.ForeignMAC != strangerMAC || !strings.Contains(s.Problem, strangerMAC) {
			t.Errorf("not reported before the address is needed: %+v", s)
		}
		r.role.set(1)
		r.after(10 * time.Second)
		s := r.Status()[0]
		if s.Held || s.ForeignMAC != strangerMAC || !strings.Contains(s.Problem, strangerMAC) || s.Conflicts != 1 {
			t.Errorf("%+v", s)
		}
		if r.host.count(putLine) != 0 || r.host.count(tellLine) != 0 {
			t.Error("fought")
		}
		if n := r.host.count(probeLine); n < 16 {
			t.Errorf("asked only %d times whether it is free", n)
		}
		r.host.set(func(h *fakeHost) { h.owner = "" })
		r.after(2 * (retryEvery + quickEnter))
		if s := r.Status()[0]; !s.Held || s.Problem != "" || s.ForeignMAC != "" {
			t.Errorf("not taken when it was free: %+v", s)
		}
	})
}

func TestKeeper_YieldsToForeignHolderWhoseReplyIsLate(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.host.set(func(h *fakeHost) { h.owner = strangerMAC })
		r.after(2 * idleEvery)
		r.host.set(func(h *fakeHost) { h.owner = "" })
		r.role.set(1)
		for range 10 {
			r.after(2 * probeFor)
			r.host.hear(Claim{Address: netip.MustParseAddr(testVIP), MAC: strangerMAC})
			r.after(retryEvery - probeFor)
		}
		if r.host.count(putLine) != 0 {
			t.Error("fought")
		}
	})
}

func TestKeeper_DetectsConflictWhileHolding(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.role.set(1)
		r.after(time.Second)
		r.host.log()
		r.host.set(func(h *fakeHost) { h.owner = strangerMAC })
		r.after(watchEvery + checkEvery)
		s := r.Status()[0]
		if !s.Held || s.ForeignMAC != strangerMAC || !strings.Contains(s.Problem, strangerMAC) {
			t.Errorf("%+v", s)
		}
		if n := r.host.count(tellLine); n > len(announceAt) {
			t.Errorf("fought: announced %d times", n)
		}
		r.role.set(0)
		r.after(0)
		if r.host.has(testVIP) {
			t.Error("it stays for the other node, which does not take it from a foreign host")
		}
		r.role.set(1)
		r.host.set(func(h *fakeHost) { h.owner = "" })
		r.after(claimLasts + checkEvery)
		if s := r.Status()[0]; s.ForeignMAC != "" || s.Problem != "" {
			t.Errorf("%+v", s)
		}
	})
}

func TestKeeper_IgnoresPeersExpiringAddress(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.host.set(func(h *fakeHost) { h.owner = peerMAC })
		r.role.set(1)
		r.after(quickEnter)
		if s := r.Status()[0]; !s.Held || s.ForeignMAC != "" || s.Conflicts != 0 {
			t.Errorf("%+v", s)
		}
		// The address is announced again to neighbors that have received the old holder's answer.
		r.after(6 * time.Second)
		r.host.log()
		r.after(watchEvery)
		if r.host.count(tellLine) == 0 {
			t.Error("the other node's answer was not corrected")
		}
	})
}

// A standby that has just started doesn't know the other node's hardware address yet.
func TestKeeper_NoConflictBeforePeerMACIsKnown(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.host.hear(Claim{Address: netip.MustParseAddr(testVIP), MAC: strangerMAC})
		r.after(time.Second)
		if s := r.Status()[0]; s.Conflicts != 0 {
			t.Errorf("%+v", s)
		}
	}, func(c *Config) { c.PeerMACs = func(netip.Addr) []string { return nil } })
}

func TestKeeper_AnnouncesWhenLinkReturns(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.role.set(1)
		r.after(10 * time.Second)
		r.host.links(Link{Index: 2, Up: false})
		r.after(time.Second)
		if s := r.Status()[0]; s.UnpluggedLink != "eth0" || s.Problem != "eth0 has no carrier" {
			t.Errorf("%+v", s)
		}
		r.host.log()
		r.host.links(Link{Index: 7, Up: true})
		r.after(0)
		if r.host.count(tellLine) != 0 {
			t.Error("another interface's return was mistaken for ours")
		}
		r.host.links(Link{Index: 2, Up: true})
		r.after(0)
		if log := r.host.log(); len(log) < 2 || log[len(log)-2] != putLine || log[len(log)-1] != tellLine {
			t.Error(log)
		}
	})
}

// The host's own address may move to another interface, as when an operator makes a bridge.
func TestKeeper_FollowsHostAddress(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.role.set(1)
		r.after(2*watchEvery + renewEvery) // between two periodic checks
		r.host.log()
		r.host.set(func(h *fakeHost) {
			old := h.all[1]
			old.Addresses = nil
			h.all = []Interface{h.all[0], old, {Name: "br0", Index: 3, MAC: hostMAC, Up: true, Addresses: h.all[1].Addresses}}
		})
		r.host.links(Link{Index: 3, Readdressed: true})
		r.after(seekEvery)
		putThere := strings.Replace(putLine, "eth0", "br0", 1)
		if diff := cmp.Diff([]string{delLine, putThere, "2 × " + tellLine}, r.host.log()); diff != "" {
			t.Error(diff)
		}
		if s := r.Status()[0]; !s.Held || s.Interface != "br0" || s.Problem != "" {
			t.Errorf("%+v", s)
		}
	})
}

// The interface loses its addresses, and the virtual address its subnet, while this node holds it.
// When the role ends, it is removed from where it was, and the node is ready to take it again.
func TestKeeper_RemovesAddressWithoutSubnet(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.role.set(1)
		r.after(time.Second)
		addresses := r.host.all[1].Addresses
		interfaces := func(addresses []HostAddress) []Interface {
			i := r.host.all[1]
			i.Addresses = addresses
			return []Interface{r.host.all[0], i}
		}
		r.host.set(func(h *fakeHost) { h.broken, h.all = true, interfaces(nil) })
		r.after(time.Second)
		if s := r.Status()[0]; !s.Held || !strings.Contains(s.Problem, "in no subnet") {
			t.Errorf("%+v", s)
		}
		r.role.set(0)
		r.after(stayFor + time.Second)
		if r.host.has(testVIP) {
			t.Error("the address is there after the role")
		}
		r.host.set(func(h *fakeHost) { h.all = interfaces(addresses) })
		r.after(2 * idleEvery)
		if s := r.Status()[0]; s.Held || s.Problem != "" || s.Interface != "eth0" {
			t.Errorf("afterwards: %+v", s)
		}
	})
}

func TestKeeper_NoProbeAfterBriefLossOfRole(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.role.set(1)
		r.after(time.Second)
		r.role.set(0)
		r.after(100 * time.Millisecond)
		r.host.log()
		r.role.set(1)
		r.after(0)
		if diff := cmp.Diff([]string{putLine, tellLine}, r.host.log()); diff != "" {
			t.Error(diff)
		}
	})
}

func TestKeeper_RetriesAndReportsFailedRenewal(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.role.set(1)
		r.after(time.Second)
		r.host.set(func(h *fakeHost) { h.fail["ip addr replace"] = errBroken })
		r.after(3 * time.Second)
		if s := r.Status()[0]; s.Held || !strings.Contains(s.Problem, errBroken.Error()) {
			t.Errorf("%+v", s)
		}
		r.host.set(func(h *fakeHost) { clear(h.fail) })
		r.after(retryEvery + quickEnter)
		if s := r.Status()[0]; !s.Held || s.Problem != "" {
			t.Errorf("%+v", s)
		}
	})
}

func TestKeeper_RenewsDespiteFailedAnnouncement(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.role.set(1)
		r.after(time.Second)
		r.host.set(func(h *fakeHost) { h.fail["arping"] = errBroken })
		for range 200 {
			r.after(100 * time.Millisecond)
			if !r.host.has(testVIP) {
				t.Fatal("lost")
			}
		}
		if s := r.Status()[0]; !s.Held || !strings.Contains(s.Problem, errBroken.Error()) {
			t.Errorf("%+v", s)
		}
	})
}

// If nothing can be sent, the keeper doesn't try a thousand times a second.
func TestKeeper_BacksOffWhileSendFails(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.role.set(1)
		r.after(time.Second)
		r.host.set(func(h *fakeHost) { h.fail["arping"] = errBroken })
		r.after(time.Minute)
		looks := r.host.looks()
		r.after(time.Minute)
		if n := r.host.looks() - looks; n > 600 {
			t.Errorf("the interfaces were looked at %d times in a minute", n)
		}
	})
}

func TestKeeper_RetriesFailedRemoval(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.role.set(1)
		r.after(time.Second)
		r.host.set(func(h *fakeHost) { h.fail["ip addr del"] = errBroken })
		r.role.set(0)
		r.after(stayFor + time.Second)
		if s := r.Status()[0]; !s.Held || s.Problem == "" {
			t.Errorf("%+v", s)
		}
		r.host.set(func(h *fakeHost) { clear(h.fail) })
		r.after(time.Second)
		if s := r.Status()[0]; s.Held || s.Problem != "" {
			t.Errorf("%+v", s)
		}
	})
}

// The other data node must be able to recognize this node's answers.
func TestKeeper_ReportsMACOfStaticAddress(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.host.set(func(h *fakeHost) {
			h.all[1].Addresses = append(h.all[1].Addresses, HostAddress{Prefix: netip.MustParsePrefix(testVIP + "/32")})
		})
		r.after(2 * idleEvery)
		if s := r.Status()[0]; s.Held || s.MAC != hostMAC.String() ||
			!strings.Contains(s.Problem, "already configured on this machine") {
			t.Errorf("%+v", s)
		}
		r.role.set(1)
		r.after(time.Second)
		if s := r.Status()[0]; s.Held || r.host.count(putLine) != 0 || r.host.count(tellLine) != 0 {
			t.Errorf("it was taken: %+v", s)
		}
	})
}

func TestKeeper_ReportsMissingCapabilityEarly(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.host.set(func(h *fakeHost) { h.able = ErrNotPermitted })
		r.after(idleEvery)
		if s := r.Status()[0]; !strings.Contains(s.Problem, "not permitted") {
			t.Errorf("%+v", s)
		}
		r.role.set(1)
		r.after(time.Second)
		if r.host.count(putLine) != 0 {
			t.Error("tried")
		}
	})
}

// The clients' answers must arrive here, so the neighbors must know first where the address is.
func TestKeeper_TicklesAfterAnnouncement(t *testing.T) {
	to := func(at string) Connection {
		return Connection{netip.MustParseAddrPort(at), netip.MustParseAddrPort("192.0.2.7:40000")}
	}
	inBubble(t, func(t *testing.T, r *rig) {
		r.host.log()
		r.role.set(1)
		r.after(0)
		if diff := cmp.Diff([]string{putLine, tellLine, probeLine, "tickle 2 clients of " + testVIP},
			r.host.log()); diff != "" {
			t.Error(diff)
		}

		r.after(2 * time.Minute)
		if got, want := r.host.count("tickle 2 clients"), len(tickleAt)-1; got != want {
			t.Errorf("%d repetitions, want %d", got, want)
		}
	}, func(c *Config) {
		c.PeerConnections = func() []Connection {
			return []Connection{to(testVIP + ":7443"), to("192.0.2.51:7443"), to(testVIP + ":2379")}
		}
	})
}

func TestFindPlace(t *testing.T) {
	mk := func(name string, index int, addrs ...HostAddress) Interface {
		return Interface{Name: name, Index: index, Addresses: addrs}
	}
	on := func(s string) HostAddress { return HostAddress{Prefix: netip.MustParsePrefix(s)} }
	leased := func(s string) HostAddress { return HostAddress{netip.MustParsePrefix(s), true} }
	wide, narrow := mk("eth0", 2, on("10.0.0.1/8")), mk("eth1", 3, on("10.1.2.3/24"))
	for _, c := range []struct {
		name, vip, iface string
		all              []Interface
		want             string // the interface, or part of the error
	}{
		{"the longest subnet", "10.1.2.50", "", []Interface{wide, narrow}, "eth1"},
		{"the only one", "10.9.9.9", "", []Interface{wide, narrow}, "eth0"},
		{"none", "192.0.2.1", "", []Interface{wide, narrow},
			"192.0.2.1 is in no subnet of this machine: eth0 (10.0.0.1/8), eth1 (10.1.2.3/24); set its interface"},
		{"two without a route: the one with a carrier", "10.1.2.50", "",
			[]Interface{narrow, {Name: "eth2", Index: 5, Up: true, Addresses: []HostAddress{on("10.1.2.4/24")}}}, "eth2"},
		{"the chosen one", "192.0.2.1", "eth0", []Interface{wide, narrow}, "eth0"},
		{"the chosen one is not there", "192.0.2.1", "eth7", []Interface{wide},
			"has no interface eth7; there are eth0 (10.0.0.1/8)"},
		{"its own lease is no subnet", "10.1.2.50", "", []Interface{mk("a", 5, leased("10.1.2.50/24")), narrow}, "eth1"},
		{"a host's address is no subnet", "10.1.2.50", "", []Interface{mk("a", 5, on("10.1.2.50/32"))}, "no subnet"},
		{"it is configured statically", "10.1.2.50", "", []Interface{narrow, mk("a", 5, on("10.1.2.50/32"))},
			"10.1.2.50/32 on a, and not by kineshim"},
		{"nothing but loopback", "10.1.2.50", "",
			[]Interface{{Name: "lo", Loopback: true, Addresses: []HostAddress{on("10.1.2.1/24")}}}, "none but loopback"},
		{"IPv6", "2001:db8::50", "", []Interface{wide, mk("eth2", 4, on("fe80::1/64"), on("2001:db8::1/64"))}, "eth2"},
	} {
		t.Run(c.name, func(t *testing.T) {
			a := netip.MustParseAddr(c.vip)
			got, err := findPlace(newFakeHost(), VIP{Address: netip.PrefixFrom(a, a.BitLen()), Interface: c.iface}, c.all, nil)
			if err != nil && !strings.Contains(err.Error(), c.want) || err == nil && got.Interface != c.want {
				t.Errorf("%v, %v; want %s", got.Interface, err, c.want)
			}
		})
	}
}

func TestRunner_UpdateLeavesOtherAddressesAlone(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		const second = "192.0.2.51"
		first, added := r.cfg.VIPs[0], VIP{Address: netip.MustParsePrefix(second + "/32")}
		r.role.set(1)
		r.after(time.Second)
		for _, vips := range [][]VIP{{added, first}, {first}} {
			if err := r.Update(t.Context(), vips); err != nil {
				t.Fatal(err)
			}
			r.after(time.Second)
			status := r.Status()
			if s := status[len(status)-1]; len(status) != len(vips) || !s.Held || s.Takeovers != 1 ||
				r.host.has(second) != (len(vips) == 2) {
				t.Errorf("with %v: %+v", vips, status)
			}
		}
	})
}
