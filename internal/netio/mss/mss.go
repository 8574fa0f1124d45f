// Package mss limits the maximum segment size of TCP connections that carry little data and may
// leave the site.
//
// Mobile networks and tunnels often drop packets above some size, without the ICMP message that
// path MTU discovery needs. A connection then opens, but its TLS handshake never completes. Bulk
// traffic, such as the WAL, must not use this package: it needs full segments and jumbo frames.
package mss

import "syscall"

// Small fits into 1280 bytes, the minimum MTU of IPv6 (RFC 8200), with the IPv6 and TCP headers.
// TCP's options count as data (RFC 6691).
const Small = 1280 - 40 - 20

// Limit is a Control function for net.Dialer and net.ListenConfig. One end suffices for both
// directions, because the handshake advertises the limit; see TCP_MAXSEG in tcp(7).
func Limit(_, _ string, c syscall.RawConn) error {
	return c.Control(func(fd uintptr) {
		// If a sandbox lacks the option, the connection still works on most paths.
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, Small)
	})
}
