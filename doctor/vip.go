package doctor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"kineshim/doctor/finding"
	"kineshim/doctor/kubecheck"
	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/netio/hostcache"
	"kineshim/proto"
	"kineshim/vip"
)

const vipCheck = kubecheck.VIPCheck

// checkVIPs checks each virtual address, and whether kineshim can move addresses. It probes the
// network concurrently.
func (n *node) checkVIPs(ctx context.Context, host vip.Host) health.Report {
	if len(n.cfg.VIPs) == 0 {
		return nil
	}
	all := make([]finding.Group, len(n.cfg.VIPs))
	var asked sync.WaitGroup
	for i, v := range n.cfg.VIPs {
		all[i].Check = vipCheck
		asked.Go(func() { n.checkVIP(ctx, &all[i], host, v) })
	}
	asked.Wait()
	f := finding.Group{Check: vipCheck}
	for _, one := range all {
		f.All = append(f.All, one.All...)
	}
	n.checkCapabilities(&f)
	return f.All
}

func (n *node) checkVIP(ctx context.Context, f *finding.Group, host vip.Host, v config.VIP) {
	if v.HookOnly {
		f.OK("%s is moved only by its hook, %s", v.Address, v.Hook[0])
		return
	}
	p, err := v.Prefix()
	if err != nil { // Validate has rejected it
		f.Fail(healthcode.ConfigInvalid, "fix it", "%v", err)
		return
	}
	if config.CheckHostAddress(p) != nil {
		return // checkValues reports it
	}
	wanted := vip.VIP{Address: p, Interface: v.Interface}
	// Inspect returns the other errors too.
	if err := vip.Check(host, wanted, config.CheckHostAddress); errors.Is(err, vip.ErrReserved) {
		f.Fail(healthcode.ConfigInvalid, "fix the address in vips, on both servers", "%v", err)
		return
	}
	s, err := vip.Inspect(ctx, host, wanted, n.memberAddresses()...)
	addr := p.Addr().String()
	// Only the daemon knows which interface had the subnet before it lost its carrier.
	link := n.ownVIP(addr).GetUnpluggedLink()

	switch {
	case errors.Is(err, vip.ErrNoInterface) && link != "":
		failNoCarrier(f, addr, link)
	case errors.Is(err, vip.ErrNoInterface):
		f.Fail(healthcode.AddressTrouble,
			"set vips.interface, or fix the address; to list this machine's addresses: ip -brief address", "%v", err)
	case errors.Is(err, vip.ErrNotOurs):
		f.Fail(healthcode.AddressTrouble,
			"remove it from the machine's network configuration or from keepalived; then: "+removalOf(p.Addr(), host),
			"%v", err)
	case s.Held:
		f.OK("%s is on %s here: this node holds it", addr, s.Place.Interface)
	case errors.Is(err, vip.ErrNotPermitted):
		f.Unsure("run it as root: sudo shimctl doctor", "%s would be on %s; can't check whether another host has it: %v",
			addr, s.Place.Interface, err)
	case err != nil:
		f.Fail(healthcode.AddressTrouble, "ip address show", "%s: checking whether another host has it failed: %v", addr, err)
	case !s.Up:
		failNoCarrier(f, addr, s.Place.Interface)
	default:
		n.evaluateClaims(f, addr, s)
	}
	if err == nil && !s.Subnet && !s.Held {
		f.Warn(healthcode.AddressTrouble,
			"set vips.interface to one that has its subnet, or make sure that hosts on that network have a route to it",
			"%s is not in any subnet of %s, the configured interface: other hosts need a route to reach it",
			addr, s.Place.Interface)
	}
}

func failNoCarrier(f *finding.Group, addr, link string) {
	f.Fail(healthcode.AddressTrouble, "ip link show "+link+"; is the cable plugged in?",
		"%s would be on %s, which has no carrier", addr, link)
}

// ownVIP returns what this node's daemon reports about the address; nil if it reports nothing.
func (n *node) ownVIP(addr string) *proto.VipState {
	return proto.FindVIP(n.status.Member(n.cfg.Name).GetState().GetVips(), addr)
}

// memberAddresses returns this node's own addresses, as its daemon knows them.
func (n *node) memberAddresses() []netip.Addr {
	hosts := hostcache.Open(n.cfg.DataDir, slog.New(slog.DiscardHandler))
	defer hosts.Close()

	return vip.MemberAddresses(hosts.Known, n.self.raft, n.self.peer)
}

// removalOf returns the command that removes the address from this machine. The kernel only finds
// it with the prefix length that it was given.
func removalOf(addr netip.Addr, host vip.Host) string {
	all, _ := host.Interfaces() // they have just been read
	for _, i := range all {
		for _, a := range i.Addresses {
			if a.Addr() == addr && !a.Leased {
				return fmt.Sprintf("ip address del %s dev %s", a.Prefix, i.Name)
			}
		}
	}
	return "ip address show"
}

// evaluateClaims evaluates the hosts that answer for the address. One of them may be the other data
// node, as the primary.
func (n *node) evaluateClaims(f *finding.Group, addr string, s vip.Inspection) {
	other := n.other()
	macs, known := n.otherMACs(addr)
	foreign := slices.DeleteFunc(slices.Clone(s.Claims), func(mac string) bool { return slices.Contains(macs, mac) })

	switch {
	case len(s.Claims) == 0 && n.ownVIP(addr).GetUnanswered(): // the daemon reports that
	case len(s.Claims) == 0:
		f.OK("%s would be on %s, and no other host uses it", addr, s.Place.Interface)
	case len(foreign) == 0:
		f.OK("%s would be on %s; %s has it (%s)", addr, s.Place.Interface, other, strings.Join(s.Claims, ", "))
	case known:
		f.Fail(healthcode.AddressTrouble,
			"find that host by its MAC address, on the switch or with ip neigh, and give it another address",
			"%s belongs to another host: %s answers for it, which is not %s", addr, strings.Join(foreign, ", "), other)
	default:
		f.Unsure(fmt.Sprintf("on %s: ip -brief link: if none of its interfaces has that MAC address, "+
			"find the host that has it, and give it another address", other),
			"%s answers for %s: this may be %s as the primary, but that can't be checked from here",
			strings.Join(foreign, ", "), addr, other)
	}
}

// otherMACs returns the MAC addresses that the other data node has reported for the address, and
// whether it has reported any.
func (n *node) otherMACs(addr string) (macs []string, known bool) {
	for _, s := range n.status.GetNodes() {
		if s.GetSelf() || !s.GetReachable() {
			continue
		}
		for _, v := range s.GetState().GetVips() {
			if v.GetAddress() == addr {
				macs = append(macs, v.HardwareAddresses()...)
			}
		}
	}
	return macs, len(macs) > 0
}

// checkCapabilities checks that the unit has CAP_NET_ADMIN, which is needed to add an address to an
// interface, and CAP_NET_RAW, to announce it to other hosts. Without a unit, checkSystemd has a
// finding.
func (n *node) checkCapabilities(f *finding.Group) {
	if !slices.ContainsFunc(n.cfg.VIPs, func(v config.VIP) bool { return !v.HookOnly }) || !n.unit.Installed() {
		return
	}
	var missing []string
	for _, c := range []string{"CAP_NET_ADMIN", "CAP_NET_RAW"} {
		if !n.unit.Has(strings.ToLower(c)) {
			missing = append(missing, c)
		}
	}
	if missing != nil {
		f.Fail(healthcode.UnitMisconfigured,
			"systemctl edit kineshim, and add: [Service] and below it AmbientCapabilities=CAP_NET_ADMIN CAP_NET_RAW and "+
				"CapabilityBoundingSet=CAP_NET_ADMIN CAP_NET_RAW",
			"%s does not grant kineshim %s, which it needs to move addresses", ourUnit, strings.Join(missing, " and "))
		return
	}
	f.OK("%s grants kineshim CAP_NET_ADMIN and CAP_NET_RAW to move addresses", ourUnit)
}
