package vip

import (
	"math/rand/v2"
	"net/netip"
	"testing"
	"time"
)

// primaryHolds: the other data node's fresh report claims the address.
func primaryHolds(c *Config) {
	inTouch(c)
	c.PeerAnswers = func(netip.Addr) bool { return true }
}

func TestKeeper_ReportsUnansweredAddress(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.after((silentProbes + 1) * idleEvery)
		for second := range 120 {
			if s := r.Status()[0]; !s.Unanswered || s.Problem == "" || s.Unusable {
				t.Fatalf("after %d s: %+v, want it unanswered but usable", second, s)
			}
			if second%int(announceEvery.Seconds()) == 0 {
				r.host.hear(Claim{Address: netip.MustParseAddr(testVIP), MAC: peerMAC})
			}
			r.after(time.Second)
		}

		r.host.set(func(h *fakeHost) { h.owner = peerMAC })
		r.after(4 * idleEvery)
		if s := r.Status()[0]; s.Unanswered || s.Problem != "" {
			t.Errorf("with answers: %+v, want no problem", s)
		}
	}, primaryHolds)
}

func TestKeeper_TakesUnansweredAddressAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.after(time.Minute)
		r.role.set(1)
		r.after(quickEnter)
		if s := r.Status()[0]; !s.Held || s.Unanswered || s.Problem != "" {
			t.Errorf("as the primary: %+v, want it held", s)
		}

		r.role.set(0)
		r.after(3 * idleEvery)
		if s := r.Status()[0]; s.Unanswered {
			t.Errorf("as the standby again: %+v, want a new count", s)
		}
	}, primaryHolds)
}

func TestKeeper_IgnoresSilenceThatProvesNothing(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"an old report": func(c *Config) { c.InTouch = nil },
		"no holder":     func(c *Config) { c.PeerAnswers = nil },
		"a hook":        func(c *Config) { c.VIPs[0].Hook = []string{"/bin/true"} },
		"no carrier":    func(c *Config) { c.Host.(*fakeHost).all[1].Up = false },
		"no ARP":        func(c *Config) { c.Host.(*fakeHost).all[1].NoARP = true },
		"probes fail":   func(c *Config) { c.Host.(*fakeHost).fail["arping"] = errBroken },
		"a shared MAC":  func(c *Config) { c.PeerMACs = func(netip.Addr) []string { return []string{hostMAC.String()} } },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, r *rig) {
				r.after(time.Minute)
				if s := r.Status()[0]; s.Unanswered {
					t.Errorf("status = %+v, want no report of silence", s)
				}
			}, primaryHolds, change)
		})
	}
}

func TestSilence_ToleratesPacketLoss(t *testing.T) {
	const loss = 0.1
	random := rand.New(rand.NewPCG(1, 0))

	var s silence
	for probe := range 7 * 24 * time.Hour / idleEvery {
		if s.note(random.Float64() >= loss); s.lasts() {
			t.Fatalf("reported after %d probes", probe)
		}
	}
}
