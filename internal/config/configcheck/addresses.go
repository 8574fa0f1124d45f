package configcheck

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/netio/mdns"
)

// lookupTimeout limits the DNS lookups of one validation.
const lookupTimeout = 5 * time.Second

var (
	// nameForm allows underscores, as Go's resolver does.
	nameForm = regexp.MustCompile(`^(\w([\w-]{0,61}\w)?\.)*\w([\w-]{0,61}\w)?\.?$`)
	// numericForm is a mistyped IPv4 address, because no top-level domain is a number.
	numericForm = regexp.MustCompile(`(^|\.)\d+\.?$`)
)

// checkHost checks the syntax of the host in host:port. An empty address or host passes.
func checkHost(address string) error {
	host, _, _ := net.SplitHostPort(address) // config has validated this much
	ip, err := netip.ParseAddr(host)
	switch {
	case host == "":
	case err == nil && (ip.IsMulticast() || ip == netip.AddrFrom4([4]byte{255, 255, 255, 255})):
		return fmt.Errorf("%s is a multicast or broadcast address, which TCP can't use", host)
	case err == nil:
	case numericForm.MatchString(host) || !nameForm.MatchString(host):
		return fmt.Errorf("%q is neither an IP address nor a host name: write one such as 192.168.1.10 (without "+
			"leading zeros or a prefix length) or node1.example.org", host)
	}
	return nil
}

// TryListen opens a TCP port and closes it again.
func TryListen(address string) error {
	ln, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	return ln.Close()
}

// NewListeners checks that a running service can open the ports that it doesn't have yet.
func NewListeners(open, wanted []config.Listener) (all Problems) {
	for _, l := range wanted {
		_, port, _ := net.SplitHostPort(l.Address) // config has validated it
		if slices.ContainsFunc(open, func(o config.Listener) bool { return strings.HasSuffix(o.Address, ":"+port) }) {
			continue
		}
		err := tryListenAnywhere(l.Address)
		if errors.Is(err, syscall.EADDRINUSE) || errors.Is(err, syscall.EACCES) { // checkListeners reports the others
			all.Add(l.Key, fmt.Errorf("%w: use another port", err))
		}
	}
	return all
}

// tryListenAnywhere is TryListen for an address that this machine may not have at the moment.
func tryListenAnywhere(address string) error {
	lc := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		// Linux applies this option to IPv6 sockets, too. Without it, only local addresses are checked.
		return c.Control(func(fd uintptr) { _ = syscall.SetsockoptInt(int(fd), syscall.SOL_IP, syscall.IP_FREEBIND, 1) })
	}}
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	ln, err := lc.Listen(ctx, "tcp", address)
	if err != nil {
		return err
	}
	return ln.Close()
}

// checkListeners checks that each address can be bound, and that no two are the same socket. It
// doesn't check that the ports are free, because the service may be running.
func checkListeners(ctx context.Context, listeners []config.Listener, try func(string) error) (all Problems) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	type socket struct {
		config.Listener
		ip   netip.Addr
		port int
	}
	var bound []socket
	for _, l := range listeners {
		host, portText, err := net.SplitHostPort(l.Address)
		if err != nil || checkHost(l.Address) != nil {
			continue // not set, or reported already
		}
		ip, err := localAddress(ctx, host, try)
		if err != nil {
			all = append(all, Problem{Key: l.Key, Err: err, Network: true})
			continue
		}
		port, _ := strconv.Atoi(portText) // config has validated it
		for _, b := range bound {
			if b.port == port && (b.ip == ip || b.ip.IsUnspecified() || ip.IsUnspecified()) {
				all.Add(l.Key, fmt.Errorf("%s conflicts with %s in %s: use another port", l.Address, b.Address, b.Key))
			}
		}
		bound = append(bound, socket{l, ip, port})
	}
	return all
}

// localAddress returns the first address of the host that this machine can bind.
func localAddress(ctx context.Context, host string, try func(string) error) (netip.Addr, error) {
	if host == "" {
		return netip.IPv6Unspecified(), nil
	}
	ip, err := netip.ParseAddr(host)
	ips := []netip.Addr{ip}
	if err != nil {
		if ips, err = net.DefaultResolver.LookupNetIP(ctx, "ip", host); err != nil {
			return ip, fmt.Errorf("can't resolve %s (%w): correct the name, or use an IP address", host,
				mdns.Explain(err))
		}
	}
	for _, ip := range ips {
		if err = try(netip.AddrPortFrom(ip.Unmap(), 0).String()); err == nil {
			return ip.Unmap(), nil
		}
	}
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		return ip, fmt.Errorf("%s is not an address of this machine: use one from ip -brief address", host)
	}
	return ip, fmt.Errorf("can't listen on %s: %w", host, err)
}
