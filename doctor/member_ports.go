package doctor

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"

	"kineshim/doctor/finding"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/netio/dialfailure"
)

const portsCheck = "ports"

// checkPorts evaluates the connections to the other members. Ports of one member with the same
// problem share a finding.
func (n *node) checkPorts(all []reached) health.Report {
	f := finding.Group{Check: portsCheck}
	for _, r := range all {
		var order []dialfailure.Kind
		troubled := map[dialfailure.Kind][]port{}
		for _, p := range r.member.ports() {
			switch err := r.dials[p.key]; {
			case err != nil:
				t := dialfailure.KindOf(err)
				if troubled[t] == nil {
					order = append(order, t)
				}
				troubled[t] = append(troubled[t], p)
			case p.key == "raft" && r.asked:
				n.evaluateAnswer(&f, r, p)
			default:
				f.OK("%s is reachable at %s (%s)", r.member.name, p.address, p.name)
			}
		}
		for _, t := range order {
			n.evaluateTrouble(&f, r, t, troubled[t])
		}
	}
	return f.All
}

// evaluateTrouble explains why the ports can't be reached, and what to do.
func (n *node) evaluateTrouble(f *finding.Group, r reached, kind dialfailure.Kind, ports []port) {
	m, err := r.member, r.dials[ports[0].key]
	host, _, _ := net.SplitHostPort(ports[0].address)
	var where []string
	for _, p := range ports {
		where = append(where, fmt.Sprintf("%s (%s)", p.address, p.name))
	}
	at := m.name + " at " + strings.Join(where, ", ")
	open := n.openPorts(m, ports)
	switch {
	case kind == dialfailure.Refused:
		n.evaluateRefused(f, m, at, open)
	case kind == dialfailure.NoRoute, errors.Is(err, syscall.EHOSTUNREACH):
		f.Fail(healthcode.MemberUnreachable,
			fmt.Sprintf("is %s powered on, and is the address right? %s\na firewall can also cause this: %s",
				m.name, routeTo(host), open), "%s: unreachable: %v", at, innermost(err))
	case kind == dialfailure.NoAnswer:
		f.Fail(healthcode.MemberUnreachable,
			fmt.Sprintf("a firewall on either machine or between them drops the packets: %s\n"+
				"or %s is powered off, is hung, or has a different address: ping %s", open, m.name, host),
			"%s: timeout after %v", at, dialTimeout)
	case kind == dialfailure.Unresolved:
		f.Fail(healthcode.MemberUnreachable,
			fmt.Sprintf("use its IP address in the configuration, or add its name to /etc/hosts: "+
				"%s must resolve even while name servers are down", host), "%s: the name can't be resolved: %v", at, err)
	default:
		f.Fail(healthcode.MemberUnreachable, routeTo(host), "%s: %v", at, err)
	}
}

// routeTo returns the command that shows the route to a host. ip takes no names.
func routeTo(host string) string {
	if net.ParseIP(host) == nil {
		host = fmt.Sprintf("$(getent ahosts %s | head -1 | cut -d ' ' -f 1)", host)
	}
	return "ip route get " + host
}

// innermost returns the kernel's error without the wrapping.
func innermost(err error) error {
	for {
		next := errors.Unwrap(err)
		if next == nil {
			return err
		}
		err = next
	}
}

// evaluateRefused evaluates a refused connection: the machine is up, but nothing is listening. That is
// normal before the cluster's first start.
func (n *node) evaluateRefused(f *finding.Group, m member, at, open string) {
	do := fmt.Sprintf("on %s: systemctl status %s; if it is running, check its listen address: ss -ltnp\n"+
		"a firewall can also cause this: %s", m.name, programOf(m), open)
	const found = "%s: connection refused: the machine is up, but nothing is listening on that port"
	if n.running {
		f.Fail(healthcode.MemberUnreachable, do, found, at)
		return
	}
	f.Warn(healthcode.MemberUnreachable, "if the cluster has not been started yet: run this again afterwards\n"+do,
		found, at)
}

// programOf returns the member's program, which is also the name of its unit.
func programOf(m member) string {
	if m.witness() {
		return "raftwitness"
	}
	return "kineshim"
}

// openPorts explains how to open a member's firewall for this node, with commands for the common
// firewalls.
func (n *node) openPorts(m member, ports []port) string {
	from, whom := "any", "any address, also in its provider's firewall, and check this site's uplink"
	if !n.isRemote(m) { // a remote witness sees the router's address, which may change
		from, whom = n.sourceTo(ports[0].address), n.self.name
	}

	var numbers, added []string
	for _, p := range ports {
		_, number, _ := net.SplitHostPort(p.address)
		numbers, added = append(numbers, number), append(added, "--add-port="+number+"/tcp")
	}
	return fmt.Sprintf("on %s, open TCP %s for %s\n  ufw allow proto tcp from %s to any port %s\n"+
		"  firewall-cmd --permanent %s && firewall-cmd --reload",
		m.name, strings.Join(numbers, ", "), whom, from, strings.Join(numbers, ","), strings.Join(added, " "))
}

// sourceTo returns the address from which this node connects to another one: firewalls take no
// names.
func (n *node) sourceTo(address string) string {
	own, _, _ := net.SplitHostPort(n.self.raft)
	if net.ParseIP(own) != nil {
		return own
	}
	c, err := net.DialTimeout("udp", address, dialTimeout) // sends nothing
	if err != nil {
		return own
	}
	defer c.Close()
	return c.LocalAddr().(*net.UDPAddr).IP.String()
}
