package vip

import (
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

const (
	testGateway = "192.0.2.1"
	solicitLine = "arping -s " + testVIP + " " + testGateway
	// switchLimit is the default number of ARP frames per second, on switches with ARP inspection.
	switchLimit = 15
)

func withGateway(c *Config) {
	c.Host.(*fakeHost).gateways = []netip.Addr{netip.MustParseAddr(testGateway)}
}

// wire records when a fake host has sent ARP frames, from the wire's creation.
type wire struct {
	host          *fakeHost
	frames, asked []time.Duration // guarded by host.mu
}

func newWire(host *fakeHost) *wire {
	w, began := &wire{host: host}, time.Now()
	observe := func(line string) {
		at := time.Since(began)
		switch line {
		case tellLine:
			w.frames = append(w.frames, at, at)
		case probeLine:
			w.frames = append(w.frames, at)
		case solicitLine:
			w.frames, w.asked = append(w.frames, at), append(w.asked, at)
		}
	}
	host.set(func(h *fakeHost) { h.observe = observe })
	return w
}

// busiestSecond returns the most frames that any second has, with both of its ends.
func (w *wire) busiestSecond() (most int) {
	w.host.mu.Lock()
	defer w.host.mu.Unlock()

	first := 0
	for last, at := range w.frames {
		for at-w.frames[first] > time.Second {
			first++
		}
		most = max(most, last-first+1)
	}
	return most
}

func (w *wire) requireSolicitations(t *testing.T, seconds ...float64) {
	t.Helper()
	w.host.mu.Lock()
	defer w.host.mu.Unlock()

	var got []float64
	for _, at := range w.asked {
		got = append(got, at.Seconds())
	}
	if diff := cmp.Diff(seconds, got, cmpopts.EquateApprox(0, 0.1)); diff != "" {
		t.Errorf("the gateway was solicited after these seconds (-want +got):\n%s", diff)
	}
}

func TestKeeper_SolicitsGatewayAfterFirstSecond(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		w := newWire(r.host)
		r.role.set(1)
		r.after(70 * time.Second)

		w.requireSolicitations(t, 1.5, 4, 34, 64)
		if got, want := w.busiestSecond(), 11; got > want {
			t.Errorf("%d frames in a second, want at most %d: five announcements and a probe", got, want)
		}
	}, withGateway)
}

func TestKeeper_SendsNoBurstAfterDelay(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		w := newWire(r.host)
		r.host.set(func(h *fakeHost) { h.fail["arping"] = errBroken })
		r.role.set(1)
		r.after(4500 * time.Millisecond)
		r.host.set(func(h *fakeHost) { clear(h.fail) })
		r.after(10 * time.Second)

		w.requireSolicitations(t, 5)
		if got := w.busiestSecond(); got > switchLimit {
			t.Errorf("%d frames in a second, want at most %d", got, switchLimit)
		}
	}, withGateway)
}

func TestKeeper_SolicitsCurrentGateway(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.role.set(1)
		r.after(10 * time.Second)
		if s := r.Status()[0]; r.host.count("arping -s") != 0 || !s.Held || s.Problem != "" {
			t.Errorf("without a gateway: %+v, %q; want no problem and no solicitation", s, r.host.log())
		}

		for _, gateway := range []string{"192.0.2.1", "192.0.2.2"} {
			r.host.log()
			r.host.set(func(h *fakeHost) { h.gateways = []netip.Addr{netip.MustParseAddr(gateway)} })
			r.after(announceEvery)
			if r.host.count("arping -s") != 1 || r.host.count("arping -s "+testVIP+" "+gateway) != 1 {
				t.Errorf("%q, want one solicitation, of %s", r.host.log(), gateway)
			}
		}
	})
}

// The process is stopped in the middle of a step, and has lost the role when it resumes.
func TestKeeper_DoesNotSolicitAfterFreeze(t *testing.T) {
	for _, stoppedAfter := range []string{"ip route get", tellLine} {
		t.Run(stoppedAfter, func(t *testing.T) {
			inBubble(t, func(t *testing.T, r *rig) {
				r.role.set(1)
				r.after(1200 * time.Millisecond)

				observe := func(line string) {
					if _, yes := r.role.Holds(); !yes && (line == tellLine || line == solicitLine) {
						t.Errorf("%s, without the role", line)
					}
					if line == stoppedAfter {
						r.role.epoch.Store(0)
					}
				}
				r.host.set(func(h *fakeHost) { h.observe = observe })
				r.after(time.Minute)

				if r.host.has(testVIP) {
					t.Error("the role was never lost")
				}
			}, withGateway, inTouch)
		})
	}
}

// Whatever has happened, only a holder with the role solicits, never in the first second of its
// role, and the gateway is right within seconds after the last event.
func TestKeeper_GatewayFollowsInRandomHistories(t *testing.T) {
	for seed := range uint64(100) {
		inBubble(t, func(t *testing.T, r *rig) {
			var servesAt time.Time // both are guarded by r.host.mu
			gatewayIsRight := false
			observe := func(line string) {
				if line != solicitLine {
					return
				}

				_, hasRole := r.role.Holds()
				hasAddress := time.Now().Before(r.host.leases[netip.MustParseAddr(testVIP)])
				if age := time.Since(servesAt); !hasRole || !hasAddress || age < 1500*time.Millisecond {
					t.Errorf("seed %d: solicited at %v with role %v and address %v", seed, age, hasRole, hasAddress)
				}
				gatewayIsRight = true
			}
			r.host.set(func(h *fakeHost) { h.observe = observe })

			serve := func() {
				if _, yes := r.role.Holds(); !yes {
					r.host.set(func(*fakeHost) { servesAt, gatewayIsRight = time.Now(), false })
					r.role.set(1)
				}
			}
			repair := func() { r.host.set(func(h *fakeHost) { clear(h.fail) }) }
			events := []func(){
				serve, serve, repair,
				func() { r.role.set(0) },
				func() { r.host.links(Link{Index: 2}); r.host.links(Link{Index: 2, Up: true}) },
				func() { r.host.set(func(h *fakeHost) { h.fail["arping"] = errBroken }) },
				func() { r.host.set(func(h *fakeHost) { h.fail["arping -s"] = errBroken }) },
				func() { r.host.set(func(h *fakeHost) { h.fail["ip addr replace"] = errBroken }) },
				func() { r.host.hear(Claim{Address: netip.MustParseAddr(testVIP), MAC: peerMAC, Request: true}) },
			}

			random := rand.New(rand.NewPCG(seed, 0))
			for range 20 {
				events[random.IntN(len(events))]()
				r.after(time.Duration(random.Int64N(int64(3 * time.Second))))
			}
			repair()
			serve()
			r.after(retryEvery + quickEnter + 2*time.Second)

			r.host.set(func(*fakeHost) {
				if !gatewayIsRight {
					t.Errorf("seed %d: the gateway wasn't solicited since the role was taken", seed)
				}
			})
		}, withGateway, inTouch)
	}
}

// An old holder that resumes may send one last request, which misleads the gateway.
func TestKeeper_CorrectsGatewayAfterPeersRequest(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		r.role.set(1)
		r.after(10 * time.Second)

		w := newWire(r.host)
		r.host.hear(peersSolicitation(t))
		r.after(10 * time.Second)

		w.requireSolicitations(t, 1.5, 4)
		if s := r.Status()[0]; s.Conflicts != 0 || s.Problem != "" {
			t.Errorf("status = %+v, want no conflict", s)
		}
	}, withGateway)
}

func TestKeeper_SolicitationAnswersNoProbe(t *testing.T) {
	inBubble(t, func(t *testing.T, r *rig) {
		for range 2 * (silentProbes + 1) {
			r.host.hear(peersSolicitation(t))
			r.after(idleEvery / 2)
		}

		if s := r.Status()[0]; !s.Unanswered || s.Conflicts != 0 {
			t.Errorf("status = %+v, want it unanswered, and no conflict", s)
		}
		if log := strings.Join(r.host.log(), "\n"); strings.Contains(log, solicitLine) {
			t.Errorf("the standby has solicited the gateway:\n%s", log)
		}
	}, withGateway, primaryHolds)
}

// peersSolicitation returns what this node hears when the other one solicits the gateway.
func peersSolicitation(t *testing.T) Claim {
	t.Helper()
	p := placeOf(testVIP)
	p.MAC = []byte{2, 0, 0, 0, 0, 0xb}

	c, ok := parseClaim(solicitFrames(p, netip.MustParseAddr(testGateway))[0])
	if !ok || c.MAC != peerMAC {
		t.Fatalf("parseClaim() = %v, %v; want a claim of %s", c, ok, peerMAC)
	}
	return c
}
