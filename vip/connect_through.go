package vip

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"kineshim/internal/netio/tickle"
)

// The source ports lie above Linux's ephemeral range, so that they match no real connection. They
// are random, because the half-open connections of an earlier run may still exist.
const firstSourcePort, sourcePorts = 61000, 4000

// connectThrough sends a SYN to a port of the place's IPv4 address through each hardware address,
// and returns those that accept it. A socket can't do that, because the kernel's neighbor table has
// one entry for each address. The kernel resets the connections, since it doesn't know them.
func connectThrough(ctx context.Context, p Place, port uint16, macs []string) (accepts []string, err error) {
	to := netip.AddrPortFrom(p.Address.Addr(), port)
	socket, err := openReplies(to)
	if err != nil {
		return nil, explain("listen for "+to.String(), err)
	}
	defer socket.Close()

	pending := map[uint16]string{} // by source port
	first := firstSourcePort + rand.N(sourcePorts)
	for i, mac := range macs {
		pending[uint16(first+i)] = mac
	}

	for n := 0; n < inspectProbes && len(pending) > 0 && ctx.Err() == nil; n++ {
		for source, mac := range pending {
			syn := tickle.Packet(netip.AddrPortFrom(p.Asker, source), to, tickle.SYN)
			if err := sendThrough(socket, p.Index, mac, syn); err != nil {
				return nil, fmt.Errorf("connect to %s through %s: %w", to, mac, err)
			}
		}

		socket.SetReadDeadline(time.Now().Add(inspectFor / inspectProbes))
		for len(pending) > 0 {
			source, err := readReply(socket)
			if errors.Is(err, os.ErrDeadlineExceeded) {
				break
			}
			if err != nil {
				return nil, fmt.Errorf("read the reply of %s: %w", to, err)
			}

			if mac, ours := pending[source]; ours {
				accepts = append(accepts, mac)
				delete(pending, source)
			}
		}
	}
	return accepts, nil
}

// The offsets in an IPv4 header without options, and in the TCP header that follows it.
const (
	offsetProtocol, offsetSource                  = 9, 12
	offsetSourcePort, offsetDestPort, offsetFlags = 20, 22, 33
)

// packetIPv4 is ETH_P_IP in network byte order.
var packetIPv4 = binary.NativeEndian.Uint16([]byte{0x08, 0x00})

// openReplies opens a packet socket that receives the SYN-ACKs from a port, before any
// firewall. It listens on all interfaces, because the peer may know this machine by another one.
func openReplies(from netip.AddrPort) (*os.File, error) {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}

	const load, ifEqual = unix.BPF_LD | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
	filter := []unix.SockFilter{
		{Code: load | unix.BPF_B, K: offsetProtocol},
		{Code: ifEqual, K: unix.IPPROTO_TCP, Jf: 7},
		{Code: load | unix.BPF_W, K: offsetSource},
		{Code: ifEqual, K: binary.BigEndian.Uint32(from.Addr().AsSlice()), Jf: 5},
		{Code: load | unix.BPF_H, K: offsetSourcePort},
		{Code: ifEqual, K: uint32(from.Port()), Jf: 3},
		{Code: load | unix.BPF_B, K: offsetFlags}, // a shorter packet is dropped here
		{Code: unix.BPF_JMP | unix.BPF_JSET | unix.BPF_K, K: tickle.SYN, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: maxFrame},
		{Code: unix.BPF_RET | unix.BPF_K, K: 0},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err = unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &program); err == nil {
		err = unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: packetIPv4})
	}
	if err != nil {
		unix.Close(fd)
		return nil, err
	}
	return os.NewFile(uintptr(fd), "packet:"+from.String()), nil
}

func sendThrough(socket *os.File, interfaceIndex int, mac string, packet []byte) error {
	hardware, err := net.ParseMAC(mac)
	if err != nil {
		return err
	}
	to := unix.SockaddrLinklayer{Protocol: packetIPv4, Ifindex: interfaceIndex, Halen: uint8(len(hardware))}
	copy(to.Addr[:], hardware)

	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	var sendErr error
	err = raw.Control(func(fd uintptr) { sendErr = unix.Sendto(int(fd), packet, 0, &to) })
	return errors.Join(err, sendErr)
}

// readReply returns the port to which the next reply is addressed.
func readReply(socket *os.File) (port uint16, err error) {
	packet := make([]byte, maxFrame)
	if _, err := socket.Read(packet); err != nil {
		return 0, err
	}
	return binary.BigEndian.Uint16(packet[offsetDestPort:]), nil
}
