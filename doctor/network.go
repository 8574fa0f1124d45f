package doctor

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"kineshim/doctor/probe"
	"kineshim/raftwitness/transport"
)

const (
	// dialTimeout is the connection timeout. Healthy machines and networks need milliseconds, and the
	// kernel retries after one second.
	dialTimeout = 2 * time.Second
	// handshakeTimeout is the timeout for the handshake and the response. Even a Raspberry Pi signs within
	// milliseconds.
	handshakeTimeout = 2 * time.Second
	// connects is the number of connections to a Raft port, to measure how much the latency varies.
	// The first one isn't counted, because it includes resolving the name and the hardware address.
	connects = 6
	// hangUpTime is how soon a program closes a connection with a protocol that it doesn't support.
	hangUpTime = 500 * time.Millisecond
)

// reached is the result of connecting to a member.
type reached struct {
	member member
	// dials has the error for each port, by its key; nil if the port was reached.
	dials map[string]error
	// trips are the times that connections to the Raft port took.
	trips []time.Duration
	// answer and askErr identify the peer at the Raft port, if it was queried.
	asked bool
	// answer and askErr are the result of Ask, if it was called.
	answer transport.Answer
	askErr error
	// askTook is the time until askErr. losesLarge means that the cause is the loss of large
	// packets.
	askTook    time.Duration
	losesLarge bool
}

// silent reports whether the port accepted the connection, but never responded. A program with
// another protocol sends an error or disconnects at once.
func (r *reached) silent() bool {
	var slow net.Error
	return errors.As(r.askErr, &slow) && slow.Timeout() ||
		r.askTook > hangUpTime &&
			(errors.Is(r.askErr, io.EOF) || errors.Is(r.askErr, syscall.ECONNRESET) || errors.Is(r.askErr, net.ErrClosed))
}

// reachAll tries all ports of the other members, concurrently.
func (n *node) reachAll(ctx context.Context, network probe.Network) []reached {
	all := make([]reached, len(n.others))
	var members sync.WaitGroup
	for i, m := range n.others {
		members.Go(func() { all[i] = n.reach(ctx, network, m) })
	}
	members.Wait()
	return all
}

func (n *node) reach(ctx context.Context, network probe.Network, m member) reached {
	if m.witness() {
		network = network.ToWitness()
	}

	r := reached{member: m, dials: map[string]error{}}
	var mu sync.Mutex // guards r.dials
	var ports sync.WaitGroup
	for _, p := range m.ports() {
		ports.Go(func() {
			var err error
			if p.key == "raft" {
				err = n.reachRaft(ctx, network, &r) // no other goroutine writes to the rest of r
			} else {
				var c net.Conn
				if c, _, err = dial(ctx, network, p.address); err == nil {
					c.Close()
				}
			}
			mu.Lock()
			defer mu.Unlock()
			r.dials[p.key] = err
		})
	}
	ports.Wait()
	return r
}

// reachRaft connects several times, and identifies itself each time, because a voter logs a warning
// about connections without a certificate. A node without certificates connects only once.
func (n *node) reachRaft(ctx context.Context, network probe.Network, r *reached) error {
	address := r.member.raft
	for i := range connects {
		c, took, err := dial(ctx, network, address)
		if err != nil {
			return err
		}
		if n.enrollment.credentials == nil {
			r.trips = append(r.trips, took)
			c.Close()
			return nil
		}
		if i > 0 {
			r.trips = append(r.trips, took)
		}
		if at, err := netip.ParseAddrPort(c.RemoteAddr().String()); err == nil {
			address = at.String()
		}
		r.asked = true
		bounded, cancel := context.WithTimeout(ctx, handshakeTimeout)
		began := time.Now()
		r.answer, r.askErr = network.Ask(bounded, c,
			probe.Caller{Credentials: n.enrollment.credentials, ID: *n.enrollment.id, To: r.member.server})
		r.askTook = time.Since(began)
		cancel()
		if r.askErr != nil {
			if l, ok := network.(mtuProber); ok && r.silent() {
				r.losesLarge = l.LosesLarge(ctx, address)
			}
			return nil
		}
	}
	return nil
}

// dial connects, and returns how long that took, which is one round trip.
func dial(ctx context.Context, network probe.Network, address string) (net.Conn, time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	began := time.Now()
	c, err := network.Dial(ctx, address)
	return c, time.Since(began), err
}
