package pgproxy

import (
	"context"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"kineshim/internal/timers"
)

const (
	// probeFor is how long a client's machine has to answer one of the keep-alives, which are sent
	// every probeEvery.
	probeFor, probeEvery = 3 * time.Second, time.Second
	// minUnanswered rules out a single packet that is still on its way.
	minUnanswered = 2
)

// CloseDead probes all clients, and closes the connections whose machine doesn't answer. A live
// machine's kernel answers, however idle its programs are. It returns after probeFor.
func (r *Relay) CloseDead(ctx context.Context) {
	r.setKeepAlives(probeEvery)
	defer r.setKeepAlives(keepAlive)
	if !timers.Sleep(ctx, probeFor) {
		return
	}
	r.cut(func(l *link) bool {
		info := l.tcpInfo()
		silent := time.Duration(info.Last_ack_recv) * time.Millisecond
		return silent >= probeFor && max(info.Probes, info.Retransmits) >= minUnanswered
	}, "a server is lost, and these clients don't respond")
}

func (r *Relay) setKeepAlives(every time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for l := range r.links {
		l.setKeepAlive(every)
	}
}

// setKeepAlive sets how often the kernel probes. It gives up after the same time in any case.
func (l *link) setKeepAlive(every time.Duration) {
	k, ok := l.raw.(interface {
		SetKeepAliveConfig(net.KeepAliveConfig) error
	})
	if !ok {
		return
	}
	// The idle time is set last, because that may send a probe and schedule the next.
	for _, idle := range []time.Duration{-1, every} {
		c := net.KeepAliveConfig{Enable: true, Idle: idle, Interval: every, Count: int(3 * keepAlive / every)}
		_ = k.SetKeepAliveConfig(c) // fails only on a closed connection
	}
}

// unresponsive reports whether the client's machine has stopped acknowledging what is sent to it.
// If only its program doesn't read, the machine still acknowledges.
func (l *link) unresponsive() bool { return l.tcpInfo().Retransmits >= l.relay.cfg.unresponsiveAfter }

// tcpInfo returns the zero value for a connection that is closed, or isn't TCP.
func (l *link) tcpInfo() (info unix.TCPInfo) {
	s, ok := l.raw.(syscall.Conn)
	if !ok {
		return info
	}
	c, err := s.SyscallConn()
	if err != nil {
		return info
	}
	_ = c.Control(func(fd uintptr) { // fails only on a closed connection
		if got, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			info = *got
		}
	})
	return info
}
