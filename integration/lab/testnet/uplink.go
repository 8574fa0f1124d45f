package testnet

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"regexp"
	"strconv"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
)

// The uplink's addresses are reserved for documentation, and exist only in this network.
const (
	// RemoteAddress is that of the host outside the site.
	RemoteAddress      = "203.0.113.10"
	firstPublicAddress = "203.0.113.100"
)

// routerRules masquerade, and admit only replies. Packets of a connection that the router doesn't
// know vanish without a reset, so that both ends have to notice by themselves.
const routerRules = `table ip uplink {
	counter blocked {}
	counter unmapped {}
	chain faults {}
	chain postrouting { type nat hook postrouting priority 100; oifname wan masquerade; }
	chain input { type filter hook input priority 0; iifname wan drop; }
	chain forward {
		type filter hook forward priority 0;
		iifname != wan oifname != wan accept
		jump faults
		iifname wan ct state != { established, related } drop
		ct state invalid counter name unmapped drop
	}
}
`

const remoteRules = `table ip uplink {
	counter dials {}
	chain output { type filter hook output priority 0; oifname wan tcp flags & (syn | ack) == syn counter name dials; }
}
`

// Uplink connects the switch, as a masquerading router, to one host outside the site.
type Uplink struct {
	net     *Network
	host    string
	gateway string
	routed  []string // the hosts whose default route is the gateway
	public  netip.Addr
	taps    []*os.File
	relays  sync.WaitGroup
}

// MoveOffSite unplugs a host, and gives it a new address beyond the Uplink. The switch takes the
// address gateway, which becomes the default route of the routed hosts. The host must not be Reset.
// Call it once, while nothing else asks for the host's address.
func (s *Network) MoveOffSite(host, gateway string, roundTrip time.Duration, routed ...string) error {
	u := &Uplink{net: s, host: host, gateway: gateway, routed: routed, public: netip.MustParseAddr(firstPublicAddress)}
	s.Uplink = u
	for _, end := range []string{Switch, host} {
		if err := s.In(end, u.addTap); err != nil {
			return err
		}
	}
	u.relays.Go(func() { relay(u.taps[0], u.taps[1], roundTrip/2, 0) })
	u.relays.Go(func() { relay(u.taps[1], u.taps[0], roundTrip/2, 0) })

	if err := errors.Join(u.nft(Switch, routerRules), u.nft(host, remoteRules)); err != nil {
		return err
	}
	err := s.In(Switch, func() error {
		return errors.Join(os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0),
			os.WriteFile("/proc/sys/net/netfilter/nf_conntrack_tcp_loose", []byte("0"), 0))
	})
	if err != nil {
		return err
	}

	router, remote := "ip -n "+s.namespace(Switch), "ip -n "+s.namespace(host)
	err = perform([]string{
		router + " link set dev " + host + " nomaster down",
		router + " address replace " + gateway + "/24 dev br0",
		router + " link set wan up",
		remote + " address flush dev " + Interface,
		remote + " address add " + RemoteAddress + "/24 dev wan",
		remote + " link set wan up",
	})
	if err != nil {
		return err
	}

	for _, inSite := range routed {
		if err := u.setDefaultRoute(inSite); err != nil {
			return err
		}
	}
	return u.ChangeAddress()
}

func (u *Uplink) setDefaultRoute(host string) error {
	_, err := command("ip", "-n", u.net.namespace(host), "route", "replace", "default", "via", u.gateway)
	return err
}

func (u *Uplink) addTap() error {
	tap, err := openTap("wan")
	if err == nil {
		u.taps = append(u.taps, tap)
	}
	return err
}

// ChangeAddress gives the router another public address. It forgets the mappings of the old one.
func (u *Uplink) ChangeAddress() error {
	u.public = u.public.Next()
	router, remote := "ip -n "+u.net.namespace(Switch), "ip -n "+u.net.namespace(u.host)
	err := perform([]string{
		router + " address flush dev wan",
		router + " address add " + u.public.String() + "/24 dev wan",
		remote + " route replace default via " + u.public.String(), // so that a dial sends a packet
	})
	if err != nil {
		return err
	}
	return u.FlushMappings() // the kernel does that too, but in the background
}

// FlushMappings makes the router forget all connections, as after its restart.
func (u *Uplink) FlushMappings() error {
	return u.net.In(Switch, func() error { return netlink.ConntrackTableFlush(netlink.ConntrackTable) })
}

// BlockAll drops all packets on the uplink, until Unblock.
func (u *Uplink) BlockAll() error {
	return u.nft(Switch, "add rule ip uplink faults counter name blocked drop")
}

// BlockNew keeps established connections and drops new ones, as a router with a full table does.
func (u *Uplink) BlockNew() error {
	return u.nft(Switch, "add rule ip uplink faults ct state new counter name blocked drop")
}

// Unblock undoes BlockAll and BlockNew.
func (u *Uplink) Unblock() error { return u.nft(Switch, "flush chain ip uplink faults") }

// Blocked counts the packets that BlockAll and BlockNew have dropped.
func (u *Uplink) Blocked() (int, error) { return u.packets(Switch, "blocked") }

// Unmapped counts the packets that the site has sent on connections that the router has forgotten.
func (u *Uplink) Unmapped() (int, error) { return u.packets(Switch, "unmapped") }

// Dials counts the packets with which the remote host has tried to open a TCP connection.
func (u *Uplink) Dials() (int, error) { return u.packets(u.host, "dials") }

var packetCount = regexp.MustCompile(`packets (\d+)`)

func (u *Uplink) packets(host, counter string) (int, error) {
	out, err := u.net.Run(host, "", "nft", "list", "counter", "ip", "uplink", counter)
	if err != nil {
		return 0, err
	}

	match := packetCount.FindStringSubmatch(out)
	if match == nil {
		return 0, fmt.Errorf("read counter %s: nft printed %q", counter, out)
	}
	return strconv.Atoi(match[1])
}

func (u *Uplink) nft(host, script string) error {
	_, err := u.net.Run(host, script+"\n", "nft", "-f", "-")
	return err
}

func (u *Uplink) close() (err error) {
	for _, tap := range u.taps {
		err = errors.Join(err, tap.Close())
	}
	u.taps = nil
	u.relays.Wait()
	return err
}
