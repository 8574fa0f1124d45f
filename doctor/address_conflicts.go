package doctor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"

	"kineshim/doctor/finding"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/netio/hostcache"
	"kineshim/vip"
)

const conflictsCheck = "addresses"

// FindClaimants is vip.Kernel's Claimants.
type FindClaimants func(ctx context.Context, port netip.AddrPort) (vip.Claimants, error)

// claimed is who answers for one address of a member.
type claimed struct {
	member string
	port   netip.AddrPort
	vip.Claimants
	err error
}

// checkAddressConflicts looks for other devices with a member's address. It can only ask in this
// machine's subnets, and says nothing about addresses elsewhere.
func (n *node) checkAddressConflicts(ctx context.Context, find FindClaimants) health.Report {
	all := n.addressesToProbe()
	var asked sync.WaitGroup
	for i := range all {
		asked.Go(func() { all[i].Claimants, all[i].err = find(ctx, all[i].port) })
	}
	asked.Wait()
	all = slices.DeleteFunc(all, func(c claimed) bool { return errors.Is(c.err, vip.ErrNotNeighbor) })

	f := finding.Group{Check: conflictsCheck}
	if slices.ContainsFunc(all, func(c claimed) bool { return errors.Is(c.err, vip.ErrNotPermitted) }) {
		f.Unsure("run it as root: sudo shimctl doctor", "can't check whether other devices use the members' addresses")
		return f.All
	}

	for _, c := range all {
		if c.Own {
			c.MACs = slices.DeleteFunc(slices.Clone(c.MACs), func(mac string) bool { return answersForAll(mac, all) })
		}
		c.evaluate(&f)
	}
	return f.All
}

// addressesToProbe returns one port for each address of each member.
func (n *node) addressesToProbe() (all []claimed) {
	hosts := hostcache.Open(n.cfg.DataDir, slog.New(slog.DiscardHandler))
	defer hosts.Close()

	for _, m := range append([]member{n.self}, n.others...) {
		for _, p := range m.ports() {
			_, service, _ := net.SplitHostPort(p.address) // it has been validated
			number, _ := strconv.ParseUint(service, 10, 16)
			for _, addr := range vip.MemberAddresses(hosts.Known, p.address) {
				if !slices.ContainsFunc(all, func(c claimed) bool { return c.port.Addr() == addr }) {
					all = append(all, claimed{member: m.name, port: netip.AddrPortFrom(addr, uint16(number))})
				}
			}
		}
	}
	return all
}

// answersForAll recognizes a proxy. Some virtual networks answer for every address, even the
// asker's own.
func answersForAll(mac string, all []claimed) bool {
	return len(all) > 1 && !slices.ContainsFunc(all, func(c claimed) bool { return !slices.Contains(c.MACs, mac) })
}

func (c claimed) evaluate(f *finding.Group) {
	addr := c.port.Addr()
	remedy := fmt.Sprintf("find that device by its MAC address, in the router's list of clients, and give it another "+
		"address\nexclude %s from the router's DHCP range\nthen, on the other members: ip neigh flush to %[1]s", addr)
	conflict := func(do string, macs []string) {
		f.Fail(healthcode.AddressConflict, do,
			"another device has %s, the address of %s: %s", addr, c.member, strings.Join(macs, ", "))
	}
	compare := fmt.Sprintf("on %s: ip -brief link. A MAC address that isn't listed there is the other device's\n%s",
		c.member, remedy)
	macs := strings.Join(c.MACs, ", ")

	switch {
	case c.err != nil:
		f.Unsure("ip address show", "can't check whether other devices use %s, the address of %s: %v",
			addr, c.member, c.err)
	case c.Own && len(c.MACs) > 0:
		conflict(remedy, c.MACs)
	case c.Own:
		f.OK("no other device answers for %s, the address of %s", addr, c.member)
	case len(c.MACs) == 0: // the check of its ports reports that
	case len(c.MACs) == 1:
		f.OK("only %s answers for %s, the address of %s", macs, addr, c.member)
	case len(c.Accepts) == len(c.MACs):
		f.OK("%s, the address of %s, works through several interfaces: %s", addr, c.member, macs)
	case len(c.Accepts) > 0:
		accepts := func(mac string) bool { return slices.Contains(c.Accepts, mac) }
		others := slices.DeleteFunc(slices.Clone(c.MACs), accepts)
		conflict(fmt.Sprintf("%s\nif it is a second interface of %s instead, admit port %d there too, or disconnect it",
			remedy, c.member, c.port.Port()), others)
	case addr.Is6():
		f.Fail(healthcode.AddressConflict, compare,
			"another device has %s, the address of %s: %s all answer for it", addr, c.member, macs)
	default:
		f.Unsure(compare, "another device may have %s, the address of %s: %s all answer for it", addr, c.member, macs)
	}
}
