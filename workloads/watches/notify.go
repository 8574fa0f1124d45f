package watches

import (
	"encoding/binary"
	"errors"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"kineshim/internal/netio/tickle"
)

// notify tickles a flow's client. It sends a SYN-ACK, which conntrack doesn't track: a plain ACK would
// create an entry without DNAT. The client answers with a challenge ACK (RFC 5961).
//
// k3s's network policy controller drops untracked packets to pods, so a neighbor gets a frame, which
// bypasses netfilter.
func notify(f flow, family int) error {
	packet := tickle.Packet(f.service, f.client, tickle.SYN|tickle.ACK)
	client := f.client.Addr()
	routes, err := netlink.RouteGet(client.AsSlice())
	if err != nil || len(routes) == 0 {
		return err
	}
	neighbors, err := netlink.NeighList(routes[0].LinkIndex, family)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return err
	}
	protocol, to := uint16(unix.ETH_P_IPV6), unix.Sockaddr(&unix.SockaddrInet6{Addr: client.As16()})
	if client.Is4() {
		protocol, to = unix.ETH_P_IP, &unix.SockaddrInet4{Addr: client.As4()}
	}
	for _, n := range neighbors {
		if routes[0].Type != unix.RTN_LOCAL && n.IP.Equal(client.AsSlice()) && len(n.HardwareAddr) > 0 {
			link := &unix.SockaddrLinklayer{
				Protocol: binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, protocol)), Ifindex: n.LinkIndex,
			}
			link.Halen = uint8(copy(link.Addr[:], n.HardwareAddr))
			return send(unix.AF_PACKET, unix.SOCK_DGRAM, 0, packet, link)
		}
	}
	return send(family, unix.SOCK_RAW, unix.IPPROTO_RAW, packet, to)
}

func send(domain, kind, protocol int, packet []byte, to unix.Sockaddr) error {
	fd, err := unix.Socket(domain, kind|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, protocol)
	if err != nil {
		return err
	}
	return errors.Join(unix.Sendto(fd, packet, 0, to), unix.Close(fd))
}
