package vip

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kineshim/testkit/testenv"
)

// waitingClients is enough that conntrack doesn't accept all sequence numbers by chance.
const waitingClients = 16

func (s *segmentNet) exec(host string, command ...string) string {
	s.t.Helper()
	return s.run("ip", append([]string{"netns", "exec", s.ns(host)}, command...)...)
}

// masquerade moves the host "pod" behind another one, with flannel's rule.
func (s *segmentNet) masquerade(host string) {
	s.ip("pod", "link del eth0")
	s.ip(host, "link add cni0 up type veth peer name eth0 netns "+s.ns("pod"))
	s.ip(host, "addr add 10.42.0.1/24 dev cni0")
	s.ip("pod", "addr add 10.42.0.2/24 dev eth0")
	s.ip("pod", "link set eth0 up")
	s.ip("pod", "route add default via 10.42.0.1")

	s.exec(host, "sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_forward")
	s.exec(host, "nft", `add table ip pods; add chain ip pods post { type nat hook postrouting priority 100; };
		add rule ip pods post ip saddr 10.42.0.0/24 masquerade fully-random`)
}

func (s *segmentNet) strictFirewall(host string) {
	s.exec(host, "nft", `add table ip strict; add chain ip strict out { type filter hook output priority 0; };
		add rule ip strict out ct state invalid drop`)
}

// connectPod gives the address to the host "a", and connects the host "pod" to it.
func (s *segmentNet) connectPod() *helper {
	s.ip("a", "addr add "+vip4.String()+"/32 dev eth0")
	<-s.start("a", "silent 7778").lines

	addresses := strings.Repeat(","+vip4.String(), waitingClients)[1:]
	waiting := s.start("pod", "waiting "+addresses+" 7778")
	for range waitingClients {
		<-waiting.lines
	}
	return waiting
}

// clientsOf returns the remote addresses of a host's connections.
func (s *segmentNet) clientsOf(host string) (clients []string) {
	unmap := strings.NewReplacer("[::ffff:", "", "]", "")
	for line := range strings.Lines(s.exec(host, "ss", "-Htn", "state", "established")) {
		clients = append(clients, unmap.Replace(strings.Fields(line)[3]))
	}
	return clients
}

func TestTickle_PassesObstacles(t *testing.T) {
	for name, c := range map[string]struct {
		// neighbor is the host from which the pod's packets enter the segment.
		neighbor    string
		strict      bool
		deadClients int
	}{
		"masquerading on the new holder": {neighbor: "b", strict: true},
		"masquerading on another host":   {neighbor: "c"},
		"a strict firewall":              {neighbor: "pod", strict: true},
		"clients on dead hosts":          {neighbor: "pod", deadClients: maxReportedConnections - waitingClients},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSegment(t, "a", "b", "c", "pod")
			testenv.Program(t, "nft")
			if c.neighbor != "pod" {
				s.masquerade(c.neighbor)
			}
			if c.strict {
				s.strictFirewall("b")
			}
			waiting := s.connectPod()

			var clients []string
			for i := range c.deadClients {
				clients = append(clients, fmt.Sprintf("10.77.0.%d:%d", 200+i%4, 40000+i))
			}
			clients = append(clients, s.clientsOf("a")...)
			s.ip("b", "ntable change name arp_cache dev eth0 mcast_probes 60") // ARP outlasts the test

			s.ip("a", "link set eth0 down")
			s.ip("b", "addr add "+vip4.String()+"/32 dev eth0")
			s.ip(c.neighbor, "neigh replace "+vip4.String()+" lladdr "+s.mac("b")+" dev eth0 nud reachable")
			s.start("b", "tickle "+strings.Join(clients, ","))

			for left := waitingClients; left > 0; left-- {
				select {
				case line := <-waiting.lines:
					if !strings.Contains(line, "reset by peer") {
						t.Errorf("a client got %q, want a reset", line)
					}
				case <-time.After(20 * time.Second):
					t.Fatalf("%d clients are still waiting", left)
				}
			}
		})
	}
}

// By the time of a repetition, a client may have reconnected from the same port.
func TestTickle_SparesLiveConnections(t *testing.T) {
	s := newSegment(t, "a", "b", "pod")
	testenv.Program(t, "nft")
	s.masquerade("b")
	s.connectPod()

	if line := <-s.start("a", "tickle "+strings.Join(s.clientsOf("a"), ",")).lines; line != "sent" {
		t.Fatalf("the helper printed %q", line)
	}
	for _, host := range []string{"a", "pod"} {
		if got := len(s.clientsOf(host)); got != waitingClients {
			t.Errorf("%s has %d connections, want %d", host, got, waitingClients)
		}
	}
}
