package vip

import (
	"net/netip"
	"strings"
	"testing"
	"time"
)

func TestConflict_MayBeTheOtherServerUntilThatIsKnown(t *testing.T) {
	for _, peers := range [][]string{nil, {peerMAC}} {
		for _, heldFirst := range []bool{false, true} {
			inBubble(t, func(t *testing.T, r *rig) {
				if heldFirst {
					r.role.set(1)
					r.after(time.Second)
				}
				r.host.set(func(h *fakeHost) { h.owner = strangerMAC })
				r.after(2 * watchEvery)
				r.role.set(1)
				r.after(time.Second)

				s := r.Status()[0]
				namesServer := strings.Contains(s.Problem, "If that is the other server")
				if s.Held != heldFirst || !strings.Contains(s.Problem, strangerMAC) || namesServer != (peers == nil) {
					t.Errorf("peers %v, held first %t: status = %+v", peers, heldFirst, s)
				}
			}, func(c *Config) { c.PeerMACs = func(netip.Addr) []string { return peers } })
		}
	}
}
