package transport

import (
	"math/rand/v2"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// heldConn is a connection on which nothing arrives.
type heldConn struct {
	net.Conn
	host   int
	closed bool
}

func (c *heldConn) RemoteAddr() net.Addr {
	return &net.TCPAddr{IP: net.IPv4(10, 0, byte(c.host>>8), byte(c.host)), Port: 1}
}

func (c *heldConn) Close() error {
	c.closed = true
	return nil
}

func TestHandshakes_StrangersNeverDisplaceASite(t *testing.T) {
	for seed := range uint64(40) {
		r, hs := rand.New(rand.NewPCG(seed, 0)), newHandshakes()

		strangers := 8 + r.IntN(100) // a site with a new address can't be told from hundreds of them
		if known := seed%2 == 0; known {
			strangers *= 20
			h, _ := hs.begin(&heldConn{})
			hs.authenticated(h)
			hs.end(h)
		}
		flood := func() {
			for range 3 * maxHandshakes {
				hs.begin(&heldConn{host: 1 + r.IntN(strangers)})
			}
		}

		flood()
		vote := &heldConn{}
		_, err := hs.begin(vote)
		flood()

		if open, _ := hs.Count(); err != nil || vote.closed || open != maxHandshakes {
			t.Errorf("seed %d, %d strangers: error %v, closed %v, %d open", seed, strangers, err, vote.closed, open)
		}
	}
}

func TestHandshakes_HeldConnectionsFromTheSitesAddressGiveWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hs, member := newHandshakes(), &heldConn{}
		h, _ := hs.begin(member)
		hs.authenticated(h)
		for range maxHandshakesPerHost {
			hs.begin(&heldConn{})
		}
		time.Sleep(2 * slowHandshake)

		if _, err := hs.begin(&heldConn{}); err != nil || member.closed {
			t.Errorf("error %v; the member's connection is closed: %v", err, member.closed)
		}
	})
}
