package doctor

import (
	"context"
	"fmt"
	"net"
	"strings"
)

// mtuProber is a Network that can detect whether large packets to an address are lost although
// small ones arrive.
type mtuProber interface {
	LosesLarge(ctx context.Context, address string) bool
}

// mtuAdvice is what to do if large packets are lost.
func mtuAdvice(address string) string {
	host, _, _ := net.SplitHostPort(address)
	headers := 28 // IPv4 and ICMP headers
	if strings.Contains(host, ":") {
		headers = 48
	}
	return fmt.Sprintf("ping -M do -s 1372 %s: reduce 1372 until you get a reply, then add %d to get the path MTU\n"+
		"set that MTU on the interfaces of both machines (ip link set dev DEV mtu N), or let ICMP \"fragmentation needed\" "+
		"pass the firewall, VPN or tunnel between them\n"+
		"until then, on all three machines: sysctl -w net.ipv4.tcp_mtu_probing=1, and restart kineshim", host, headers)
}
