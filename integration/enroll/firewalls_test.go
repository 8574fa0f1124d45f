package enroll

import (
	"errors"
	"net"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

var (
	firewallCommand = regexp.MustCompile(`(?m)^ +(ufw|firewall-cmd) .*$`)
	joinCommand     = regexp.MustCompile(`echo kj1\S+ \| \w+ join`)
)

func enableUFW(node1, node2, witness host) {
	for _, h := range []host{node1, node2, witness} {
		h.run("ufw logging off; ufw --force enable")
	}
}

// enableFirewalld selects each host's zone in another way: by interface, by source, and by default.
func enableFirewalld(node1, node2, witness host) {
	node1.run("firewall-offline-cmd --zone=work --add-interface=eth0")
	node2.run("firewall-offline-cmd --zone=home --add-source=10.88.0.0/24")
	for _, h := range []host{node1, node2, witness} {
		h.start("firewalld --nofork")
		h.await("firewall-cmd --state")
	}
}

func TestPrintedCommands_AdmitTheCluster(t *testing.T) {
	hosts := newImage(t)
	for name, enable := range map[string]func(_, _, _ host){"ufw": enableUFW, "firewalld": enableFirewalld} {
		t.Run(name, func(t *testing.T) {
			node1, node2, witness := hosts.bootMembers(t)

			if out := node1.run("kineshim init --k3s --dry-run"); strings.Contains(out, "firewall") {
				t.Errorf("init mentions a firewall that is only installed:\n%s", out)
			}

			enable(node1, node2, witness)
			createCluster(node1, node2, witness)

			for _, server := range []host{node1, node2} {
				server.wantAdmitted(true, stranger, "2384/tcp 2383/tcp 5433/tcp 2379/tcp 7443/tcp 6443/tcp 80/tcp 443/tcp")
				server.wantAdmitted(true, neighbor, "2379/tcp 6443/tcp 10250/tcp 8472/udp")
				server.wantAdmitted(true, pod, "10250/tcp 9100/tcp")
				server.wantAdmitted(true, service, "9100/tcp")
				server.wantAdmitted(false, stranger, "10250/tcp 8472/udp")
				server.wantAdmitted(false, neighbor, "9100/tcp")
			}
			witness.wantAdmitted(false, pod, "6443/tcp")
		})
	}
}

func createCluster(node1, node2, witness host) {
	printed := node1.run("kineshim init --k3s --vip 10.88.0.50")
	joins := joinCommand.FindAllString(printed, -1)
	node1.start(serverDaemon)

	second := node2.start(joins[0])
	second.await("open this port in its firewall")
	node1.follow(printed)
	node2.follow(second.await("waiting until the witness has joined"))

	witness.follow(witness.start(joins[1]).await("Start it"))
	second.await("Start it")
	witness.start(witnessDaemon)
	node2.start(serverDaemon)

	node1.await("shimctl wait")
	node1.await("shimctl promote node2")
	node2.await("shimctl wait")
}

// follow runs the printed commands, after checking that the firewall is still closed.
func (h host) follow(printed string) {
	h.t.Helper()
	h.t.Logf("on %s:\n%s", h.address, printed)

	h.wantAdmitted(false, neighbor, "2384/tcp")
	for _, command := range firewallCommand.FindAllString(printed, -1) {
		h.run(command)
	}
	h.wantAdmitted(true, neighbor, "2384/tcp")
}

func (h host) wantAdmitted(want bool, from, ports string) {
	h.t.Helper()
	for port := range strings.FieldsSeq(ports) {
		err := probe(from, h.address, port)
		if admitted := err == nil || errors.Is(err, syscall.ECONNREFUSED); admitted != want {
			h.t.Errorf("%s admits %s to %s: %v (%v), want %v", h.address, from, port, admitted, err, want)
		}
	}
}

// probe gets ECONNREFUSED from an unfiltered port on which nothing listens.
func probe(from, to, port string) error {
	number, protocol, _ := strings.Cut(port, "/")
	dialer := net.Dialer{Timeout: time.Second, LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	if protocol == "udp" {
		dialer.LocalAddr = &net.UDPAddr{IP: net.ParseIP(from)}
	}

	c, err := dialer.Dial(protocol, net.JoinHostPort(to, number))
	if err != nil {
		return err
	}
	defer c.Close()
	if protocol == "tcp" {
		return nil
	}

	c.SetDeadline(time.Now().Add(dialer.Timeout))
	if _, err := c.Write([]byte{0}); err != nil {
		return err
	}
	_, err = c.Read(make([]byte, 1))
	return err
}
