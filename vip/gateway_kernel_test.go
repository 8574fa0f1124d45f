package vip

import (
	"bufio"
	"fmt"
	"log"
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"kineshim/testkit/testenv"
)

func helperPlace(addr netip.Addr) Place {
	i, err := net.InterfaceByName("eth0")
	if err != nil {
		log.Fatal(err)
	}
	return place(VIP{Address: netip.PrefixFrom(addr, addr.BitLen())}, Interface{Name: i.Name, Index: i.Index})
}

// gatewaysHelper prints the gateways of both addresses for each line that it reads.
func gatewaysHelper() {
	var k Kernel
	for sc := bufio.NewScanner(os.Stdin); sc.Scan(); {
		fmt.Println(append(k.Gateways(helperPlace(vip4)), k.Gateways(helperPlace(vip6))...))
	}
}

// sniffHelper prints "ready", and then "microseconds source sender target" for each ARP frame.
func sniffHelper() {
	socket, err := openPacket(helperPlace(vip4))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("ready")

	for frame := make([]byte, maxFrame); ; {
		if _, err := socket.Read(frame); err != nil {
			log.Fatal(err)
		}
		fmt.Println(time.Now().UnixMicro(), net.HardwareAddr(frame[6:12]), net.IP(frame[28:32]), net.IP(frame[38:42]))
	}
}

func (h *helper) nextLine() string {
	h.t.Helper()
	select {
	case line := <-h.lines:
		return line
	case <-time.After(20 * time.Second):
		h.t.Fatal("the helper prints nothing")
		return ""
	}
}

func TestKernel_Gateways(t *testing.T) {
	s := newSegment(t, "a")
	for _, command := range []string{
		"link add eth1 up type veth peer name eth2", "link set eth2 up",
		"addr add 10.78.0.1/24 dev eth1", "addr add 10.79.0.1/24 dev eth0",
		"addr add 10.77.0.9/24 dev eth2 metric 600", // like Wi-Fi beside the cable
		"addr add 10.77.0.50/32 dev eth0", "addr add fd77::50/128 dev eth0 nodad",
		"rule add from 10.77.0.50 table 7",
	} {
		s.ip("a", command)
	}
	lookup := s.start("a", "gateways")

	// Each case has its default routes, separated by commas.
	for _, c := range []struct{ name, routes, want string }{
		{"none", "", ""},
		{"one", "via 10.77.0.254", "10.77.0.254"},
		{"a fallback", "via 10.77.0.254 metric 2, via 10.77.0.253 metric 1", "10.77.0.253"},
		{"on another network", "via 10.78.0.254", ""},
		{"another network first", "via 10.78.0.254 metric 1, via 10.77.0.254 metric 2", "10.77.0.254"},
		{"a tunnel first", "dev eth1 metric 1, via 10.77.0.254 metric 2", "10.77.0.254"},
		{"two paths", "nexthop via 10.78.0.254 nexthop via 10.77.0.254", "10.77.0.254"},
		{"through a second interface in the subnet", "via 10.77.0.254 dev eth2", "10.77.0.254"},
		{"in the interface's other subnet", "via 10.79.0.254", ""},
		{"in no subnet", "via 10.80.0.254 dev eth0 onlink", ""},
		{"a rule for the address", "via 10.77.0.253 table 7, via 10.77.0.254", "10.77.0.253 10.77.0.254"},
		{"this host", "via 10.77.0.1", ""},
		{"the virtual address", "via 10.77.0.50", ""},
		{"IPv6", "via fd77::fe", "fd77::fe"},
		{"link-local", "via fe80::fe dev eth0", "fe80::fe"},
		{"link-local on another network", "via fe80::fd dev eth1", ""},
		{"link-local on another network first", "via fe80::fd dev eth1 metric 1, via fe80::fe dev eth0 metric 2",
			"fe80::fe"},
	} {
		change := func(verb string) {
			for _, route := range strings.FieldsFunc(c.routes, func(r rune) bool { return r == ',' }) {
				s.ip("a", "route "+verb+" default "+route)
			}
		}

		change("add")
		lookup.say("")
		if got := lookup.nextLine(); got != "["+c.want+"]" {
			t.Errorf("%s: Gateways() = %s, want [%s]", c.name, got, c.want)
		}
		change("del")
	}
}

// ignoreAnnouncements makes a host drop them, and trust its neighbor table for minutes.
func (s *segmentNet) ignoreAnnouncements(host string) {
	s.t.Helper()
	s.run("ip", "netns", "exec", s.ns(host), "sh", "-ec", `cd /proc/sys/net
		echo 1 >ipv4/conf/eth0/drop_gratuitous_arp
		echo 1 >ipv6/conf/eth0/drop_unsolicited_na
		for family in ipv4 ipv6; do
			echo 300000 >$family/neigh/eth0/base_reachable_time_ms
			echo 300 >$family/neigh/eth0/delay_first_probe_time
		done`)
}

// pointsTo reports whether the host's neighbor table has both addresses at the holder.
func (s *segmentNet) pointsTo(host, holder string) bool {
	s.t.Helper()
	mac := s.mac(holder)
	return s.neighbor(host, vip4) == mac && s.neighbor(host, vip6) == mac
}

func requireNoConflict(t *testing.T, nodes ...*helper) {
	t.Helper()
	for _, node := range nodes {
		for _, st := range node.status() {
			if st.Conflicts != 0 || st.Problem != "" {
				t.Errorf("status = %+v, want no conflict and no problem", st)
			}
		}
	}
}

func TestKernel_RouterThatIgnoresAnnouncementsFollows(t *testing.T) {
	s := newSegment(t, "a", "b", "router")
	s.ignoreAnnouncements("router")
	s.ip("router", "addr add fe80::fe/64 dev eth0 nodad")
	a, b := s.pair()
	s.serve("a", a)
	client := s.start("router", "client "+vip4.String()+","+vip6.String())
	nextAnswer(t, client, "a")

	// The control: without a default route, announcements are all that the router gets.
	a.say("close")
	s.serve("b", b)
	time.Sleep(2 * time.Second)
	for _, v := range both {
		if got := s.neighbor("router", v); got != s.mac("a") {
			t.Fatalf("the router has %s at %q, so it doesn't ignore announcements", v, got)
		}
	}

	for _, host := range []string{"a", "b"} {
		s.ip(host, "route add default via 10.77.0.3")
		s.ip(host, "route add default via fe80::fe dev eth0")
	}
	b.say("close")
	s.serve("a", a)
	testenv.Until(t, "the router has a", func() bool { return s.pointsTo("router", "a") })

	sniffer := s.start("router", "sniff")
	sniffer.nextLine()
	for _, c := range []struct {
		name, to string
		holder   *helper
		end      func()
	}{
		{"a switchover", "b", b, func() { a.say("close") }},
		{"a kill", "a", a, func() { requireNoConflict(t, a, b); b.kill() }},
	} {
		testenv.Until(t, c.to+" is a standby", func() bool { return !s.has(c.to, vip4) && !s.has(c.to, vip6) })
		c.end()
		for len(client.lines) > 0 {
			<-client.lines
		}
		began := time.Now()
		c.holder.say("serve")

		// After a kill, the old holder's kernel may contest the address until it expires.
		took := nextAnswer(t, client, c.to).Sub(began)
		s.bearable(t, began, took-goneWithin-solicitAt[0])
		if !s.pointsTo("router", c.to) {
			t.Errorf("after %s, the router has\n%s", c.name, s.ip("router", "neigh"))
		}

		frames, solicited := untilSolicitation(sniffer, s.mac(c.to), began)
		t.Logf("%s: %d ARP frames in the first second, the request after %v, answers after %v", c.name, frames,
			solicited, took)
		if frames > switchLimit || solicited < 1500*time.Millisecond {
			t.Errorf("want at most %d frames in the first second, and no request before 1.5 s", switchLimit)
		}
	}
	requireNoConflict(t, a)
}

// untilSolicitation reads a host's ARP frames until it solicits a neighbor. It returns how many the
// first second had, and the time of the solicitation.
func untilSolicitation(sniffer *helper, mac string, began time.Time) (frames int, solicited time.Duration) {
	sniffer.t.Helper()
	for time.Since(began) < time.Minute {
		var microseconds int64
		var source, sender, target string
		if _, err := fmt.Sscan(sniffer.nextLine(), &microseconds, &source, &sender, &target); err != nil {
			sniffer.t.Fatal(err)
		}

		at := time.UnixMicro(microseconds).Sub(began)
		switch {
		case source != mac || at < 0:
		case sender == vip4.String() && target != sender:
			return frames, at
		case at <= time.Second:
			frames++
		}
	}
	sniffer.t.Fatalf("%s solicits no neighbor", mac)
	return 0, 0
}

func TestKernel_StandbyAsGatewayIsNoConflict(t *testing.T) {
	s := newSegment(t, "a", "b")
	s.ip("a", "route add default via 10.77.0.2")
	s.ip("a", "route add default via fd77::2")
	a, b := s.pair()
	s.serve("a", a)

	// Announcements create no entries.
	testenv.Until(t, "b has stored the solicitations' sender", func() bool { return s.pointsTo("b", "a") })
	time.Sleep(idleEvery)
	requireNoConflict(t, a, b)
}
