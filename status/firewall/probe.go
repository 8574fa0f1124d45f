package firewall

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// probeTimeout allows for two lost SYNs, which Linux repeats after 1 and 3 seconds at the latest.
const probeTimeout = 4 * time.Second

// portState is the answer to a SYN.
type portState int

const (
	// filtered: none, or an ICMP error.
	filtered portState = iota
	// closed: a reset, so the packet has passed the firewall.
	closed
	open
)

// probeAll probes the ports concurrently, and returns their states in the same order.
func probeAll(ctx context.Context, host netip.Addr, ports []uint32) ([]portState, error) {
	states := make([]portState, len(ports))
	errs := make([]error, len(ports))
	var probes sync.WaitGroup
	for i, port := range ports {
		probes.Go(func() { states[i], errs[i] = probe(ctx, netip.AddrPortFrom(host, uint16(port))) })
	}
	probes.Wait()
	return states, errors.Join(append(errs, ctx.Err())...)
}

// probe returns an error if the attempt says nothing about the port, such as for a lack of file descriptors.
func probe(ctx context.Context, to netip.AddrPort) (portState, error) {
	// A reset and a firewall's "port unreachable" both give ECONNREFUSED. Only the latter is in the socket's
	// error queue, which a second descriptor keeps readable after the dialer has closed its own.
	socket := -1
	defer func() {
		if socket >= 0 {
			unix.Close(socket)
		}
	}()
	dialer := net.Dialer{Timeout: probeTimeout, Control: func(_, _ string, c syscall.RawConn) (err error) {
		controlErr := c.Control(func(fd uintptr) { socket, err = keepErrors(fd, to.Addr()) })
		return errors.Join(controlErr, err)
	}}
	conn, err := dialer.DialContext(ctx, "tcp", to.String())
	if err == nil {
		return open, conn.Close()
	}
	netErr, _ := errors.AsType[net.Error](err)
	switch {
	case netErr != nil && netErr.Timeout(), errors.Is(err, unix.EHOSTUNREACH), hasICMPError(socket):
		return filtered, nil
	case errors.Is(err, unix.ECONNREFUSED):
		return closed, nil
	}
	return filtered, err
}

// keepErrors turns a socket's error queue on, and returns another descriptor for it.
func keepErrors(fd uintptr, to netip.Addr) (int, error) {
	level, option := unix.SOL_IP, unix.IP_RECVERR
	if to.Is6() {
		level, option = unix.SOL_IPV6, unix.IPV6_RECVERR
	}
	if err := unix.SetsockoptInt(int(fd), level, option, 1); err != nil {
		return -1, err
	}
	return unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0)
}

func hasICMPError(socket int) bool {
	_, _, _, _, err := unix.Recvmsg(socket, make([]byte, 1), nil, unix.MSG_ERRQUEUE|unix.MSG_DONTWAIT)
	return err == nil
}
