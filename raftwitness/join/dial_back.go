package join

import (
	"context"
	"net"
	"time"

	"kineshim/internal/netio/mdns"
)

// dialBackTimeout allows for one lost SYN, within the two seconds that the Raft port gives an answer.
const dialBackTimeout = 1400 * time.Millisecond

// dialBack returns why this server can't connect to an admitted joiner that has asked for it; "" if it can.
func dialBack(ctx context.Context, q Request, address string) string {
	if !q.DialBack {
		return ""
	}

	c, err := (&net.Dialer{Timeout: dialBackTimeout}).DialContext(ctx, "tcp", address)
	if err != nil {
		return mdns.Explain(err).Error()
	}
	c.Close()
	return ""
}

// CheckReachable is Check, and also has the server connect to the joiner, which listens meanwhile. The
// result is in Answer.Unreachable. Servers before 0.6.0 don't try.
func (cl Client) CheckReachable(ctx context.Context, listen string) (Answer, Request, error) {
	var listeners []net.Listener
	defer func() {
		for _, ln := range listeners {
			ln.Close()
		}
	}()

	setAddresses := cl.SetAddresses
	cl.SetAddresses = func(q *Request, local net.IP) error {
		if err := setAddresses(q, local); err != nil { // first, because it may check that the port is free
			return err
		}
		if ln, err := net.Listen("tcp", listen); err == nil { // otherwise the joiner's service has the port
			listeners = append(listeners, ln)
		}
		return nil
	}

	cl.Request.DialBack = true
	return cl.Check(ctx)
}
