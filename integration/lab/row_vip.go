package lab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/lab/testnet"
	"kineshim/proto"
)

var vipRows = []Row{
	// A node that has the addresses keeps them, and one that doesn't have them won't take them.
	{"28", "VIP taken by a foreign host", "detected by an ARP probe; alarm; service stays reachable by node IP", "A",
		func(t *Trial) {
			mac := t.mac(foreign)
			t.Do("a foreign host, "+mac+", has the virtual addresses too", func() error { return t.handVIPs("add", foreign) })
			t.vipProblem(t.A, mac)
			t.vipProblem(t.B, mac)
			for _, node := range []string{t.A, t.B} {
				t.logs(node, "another host has the virtual address")
			}
			t.OnlyServes(t.A, aWhile)
			t.Writes(t.B)
			t.OnlyHasVIPs(t.A)

			t.switchOver()
			t.vipProblem(t.B, "so this node doesn't take it")
			for end := time.Now().Add(aWhile); time.Now().Before(end); t.Run(sampleEvery) {
				for _, node := range []string{t.A, t.B} {
					for _, v := range t.state(node).GetVips() {
						if v.GetHeld() {
							t.Fatalf("%s has taken %s, which the foreign host has", node, v.GetAddress())
						}
					}
				}
			}
			t.OnlyServes(t.B, time.Second)
			t.Writes(t.A)
			free := t.Do("the foreign host releases them", func() error { return t.handVIPs("del", foreign) })
			t.OnlyHasVIPs(t.B)
			t.Logf("B has taken them %s after they were free", time.Since(free).Round(time.Millisecond))
			t.vipProblem(t.B, "")
			t.Writes(VIP)
		}},
	// An administrator has put the addresses on the standby, and the clients' packets go there.
	// kineshim reports them, but leaves them alone because it didn't add them. Clients that reach
	// the standby at such an address get the primary's response, or none.
	{"29", "both nodes briefly hold the VIP", "harmless: the node without the role refuses or forwards", "primary",
		func(t *Trial) {
			t.vips.excused = t.B
			mac := t.mac(t.B)
			t.Do("add the virtual addresses to B by hand, and route the clients there", func() error {
				return errors.Join(t.handVIPs("add", t.B), t.onVIPs(Client, "neigh replace %s lladdr "+mac+" nud permanent"))
			})
			t.vipProblem(t.B, "already configured on this machine")
			t.OnlyServes(t.A, severalLeases)
			t.Writes(t.B)
			t.vipProblem(t.A, "")
			for _, v := range t.state(t.A).GetVips() {
				if !v.GetHeld() {
					t.Failf("A does not report that it has %s", v.GetAddress())
				}
			}
			if logged := t.lastLine(t.A, mac); strings.Contains(logged, "neither of the data nodes") {
				t.Failf("A mistakes the standby for a foreign host: %s", logged)
			}
			t.Do("remove them from B", func() error {
				return errors.Join(t.onVIPs(Client, "neigh del %s"), t.handVIPs("del", t.B))
			})
			t.OnlyHasVIPs(t.A)
			t.Writes(VIP)
			t.vipProblem(t.B, "")
			t.switchOver()
			t.OnlyHasVIPs(cluster.Other(t.A))
			t.Writes(VIP)
		}},
}

// handVIPs adds or deletes the virtual addresses on a host by hand, like a careless administrator.
func (t *Trial) handVIPs(verb, host string) error {
	suffix := ""
	if verb == "add" {
		suffix = " nodad" // IPv4 ignores it
	}
	return t.onVIPs(host, "addr "+verb+" %s"+suffix)
}

// onVIPs runs ip on a host, once for each virtual address.
func (t *Trial) onVIPs(host, command string) (all error) {
	for _, vip := range VIPs {
		_, err := t.Net.Run(host, "", "ip", append(strings.Fields(fmt.Sprintf(command, vip)), "dev", testnet.Interface)...)
		all = errors.Join(all, err)
	}
	return all
}

// mac returns the host's hardware address.
func (t *Trial) mac(host string) (mac string) {
	t.Must(t.Net.In(host, func() error {
		i, err := net.InterfaceByName(testnet.Interface)
		if err == nil {
			mac = i.HardwareAddr.String()
		}
		return err
	}))
	return mac
}

// vipProblem waits until the node's status reports a problem with each virtual address that
// contains the text. An empty text means that there must be none.
func (t *Trial) vipProblem(node, text string) {
	what := fmt.Sprintf("the status of %s says of its virtual addresses: %q", node, text)
	t.untilStatus(node, what, serveWithin, func(s *proto.StatusResponse) string {
		vips := cluster.Self(s).GetVips()
		if len(vips) != len(VIPs) {
			return fmt.Sprintf("%d virtual addresses", len(vips))
		}
		for _, v := range vips {
			if text == "" && v.GetProblem() != "" || !strings.Contains(v.GetProblem(), text) {
				return fmt.Sprintf("%s: problem %q", v.GetAddress(), v.GetProblem())
			}
		}
		return ""
	})
	t.Logf("the status of %s says of %s: %q", node, VIPs[0], t.state(node).GetVips()[0].GetProblem())
}

// OnlyHasVIPs waits until only the given node has the virtual addresses.
func (t *Trial) OnlyHasVIPs(node string) {
	if t.onLoopback() {
		return
	}
	t.Until("exactly "+node+" has the virtual addresses", serveWithin, func(context.Context) string {
		return t.vips.problem(node)
	})
}

// vipLeft waits until a host on which nothing runs has lost the virtual addresses, and checks that
// this took no longer than the lease.
func (t *Trial) vipLeft(host string, since time.Time) {
	if t.onLoopback() {
		return
	}
	t.Run(vipLease + vipUnseen - time.Since(since))
	for _, vip := range VIPs {
		spans := t.vips.get(fact{host, vip}).spans
		if len(spans) == 0 {
			t.Fatalf("%s was never on %s: the row tests nothing", vip, host)
		}
		late := spans[len(spans)-1].to.Sub(since).Round(time.Millisecond)
		t.Logf("%s was last seen on %s %s after the fault", vip, host, late)
		if late > vipLease {
			t.Failf("%s was on %s for %s after the fault, the limit is %s", vip, host, late, vipLease)
		}
	}
}

// vipBeyond is how much longer clients of the virtual address may wait for an acknowledged write
// than clients on the new primary's host. The target is 0.5 s, but a client must first detect that
// its connection hangs, which takes a few seconds on a busy machine.
const vipBeyond = 4 * time.Second

// vipFollows compares the first write through the virtual address after a fault with that on the
// new primary's host.
func (t *Trial) vipFollows(since time.Time, to string) {
	if t.onLoopback() {
		return
	}
	opened := since
	for _, s := range slices.Backward(t.vips.get(fact{node: to}).spans) {
		if s.from.After(since) {
			opened = s.from
		}
	}
	after := func(endpoint string) time.Duration {
		return time.Duration(t.firstWrite(endpoint, t.Load.At(opened)).End - t.Load.At(since)).Round(time.Millisecond)
	}
	own, vip := after(to), after(VIP)
	t.Logf("first write after the fault: on %s after %s, through the virtual address after %s", to, own, vip)
	if vip-own > vipBeyond {
		t.Failf("the virtual address was without service for %s longer than %s, the limit is %s", vip-own, to, vipBeyond)
	}
}
