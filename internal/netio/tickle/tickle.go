// Package tickle builds the packets that make a client notice a dead TCP connection. The client answers a
// segment that doesn't fit its connection with the sequence number that it expects. If that answer
// reaches a machine that knows no such connection, its kernel resets it.
package tickle

import (
	"encoding/binary"
	"net/netip"
	"slices"
)

// TCP's flags.
const SYN, ACK = 0x02, 0x10

const tcp, tcpHeaderLen, hopLimit = 6, 20, 64

// Segment returns a TCP segment without data, with sequence and acknowledgment number 0.
func Segment(from, to netip.AddrPort, flags byte) []byte {
	b := make([]byte, tcpHeaderLen)
	binary.BigEndian.PutUint16(b[0:], from.Port())
	binary.BigEndian.PutUint16(b[2:], to.Port())
	b[12], b[13] = tcpHeaderLen/4<<4, flags
	pseudoHeader := slices.Concat(from.Addr().AsSlice(), to.Addr().AsSlice(), []byte{0, tcp, 0, tcpHeaderLen})
	binary.BigEndian.PutUint16(b[16:], Checksum(append(pseudoHeader, b...)))
	return b
}

// Packet returns that segment with its IP header.
func Packet(from, to netip.AddrPort, flags byte) []byte {
	addresses := slices.Concat(from.Addr().AsSlice(), to.Addr().AsSlice())
	if from.Addr().Is6() {
		return slices.Concat([]byte{6 << 4, 0, 0, 0, 0, tcpHeaderLen, tcp, hopLimit}, addresses, Segment(from, to, flags))
	}
	const headerLen = 20
	header := append([]byte{4<<4 | headerLen/4, 0, 0, headerLen + tcpHeaderLen, 0, 0, 0, 0, hopLimit, tcp, 0, 0},
		addresses...)
	binary.BigEndian.PutUint16(header[10:], Checksum(header))
	return append(header, Segment(from, to, flags)...)
}

// Checksum is the Internet checksum (RFC 1071).
func Checksum(b []byte) uint16 {
	if len(b)%2 == 1 {
		b = append(b, 0)
	}
	var sum uint32
	for i := 0; i < len(b); i += 2 {
		sum += uint32(binary.BigEndian.Uint16(b[i:]))
	}
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	return ^uint16(sum)
}
