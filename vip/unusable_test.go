package vip

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestStandby_ReportsAnAddressItCouldNotHold(t *testing.T) {
	for says, c := range map[string]struct {
		config func(*Config)
		fault  func(*fakeHost)
	}{
		"no carrier": {func(*Config) {}, func(h *fakeHost) { h.all[1].Up = false }},
		"eth0":       {func(c *Config) { c.VIPs[0].Interface = "eth0" }, func(h *fakeHost) { h.all[1].Name = "enp1s0" }},
		"hook": {func(c *Config) { c.VIPs[0].Hook, c.VIPs[0].HookOnly = []string{"/missing"}, true },
			func(*fakeHost) {}},
	} {
		inBubble(t, func(t *testing.T, r *rig) {
			r.host.set(c.fault)
			r.after(2 * idleEvery)
			if s := r.Status()[0]; !s.Unusable || !strings.Contains(s.Problem, says) {
				t.Errorf("%s: %+v", says, s)
			}
		}, c.config)
	}
	inBubble(t, func(t *testing.T, r *rig) {
		if s := r.Status()[0]; s.Unusable {
			t.Errorf("without a fault: %+v", s)
		}
	})
}

func TestKeeper_BlamesOnlyTheCarrierThatTookTheSubnet(t *testing.T) {
	elsewhere := []HostAddress{{Prefix: netip.MustParsePrefix("172.17.0.1/16")}}
	unplugged, unaddressed := Interface{Name: "eth0", Index: 2}, Interface{Name: "eth0", Index: 2, Up: true}
	renumbered := Interface{Name: "eth0", Index: 2, Up: true, Addresses: elsewhere}
	unused, docker := Interface{Name: "eth1", Index: 3}, Interface{Name: "docker0", Index: 4, Addresses: elsewhere}
	pods := Interface{Name: "cni0", Index: 5, Up: true, Addresses: elsewhere}

	for name, c := range map[string]struct {
		links                 []Interface
		blamed, blamedAtStart bool
	}{
		"sole port":              {[]Interface{unplugged}, true, true},
		"beside an idle bridge":  {[]Interface{docker, unplugged}, true, true},
		"beside other links":     {[]Interface{unused, unplugged, pods}, true, false},
		"no lease":               {[]Interface{unused, unaddressed}, false, false},
		"another subnet":         {[]Interface{unused, renumbered}, false, false},
		"sole port has no lease": {[]Interface{unaddressed}, false, false},
	} {
		fault := func(h *fakeHost) { h.all = slices.Concat(h.all[:1], c.links) }
		check := func(t *testing.T, r *rig, when string, blamed bool) {
			want := "set its interface"
			if blamed {
				want = "eth0 has no carrier"
			}
			if s := r.Status()[0]; !s.Unusable || !strings.HasSuffix(s.Problem, want) {
				t.Errorf("%s, %s: status = %+v, want %q", name, when, s, want)
			}
		}

		for when, epoch := range map[string]uint64{"as the standby": 0, "after serving": 1} {
			inBubble(t, func(t *testing.T, r *rig) {
				r.role.set(epoch)
				r.after(time.Second)
				healthy, _ := r.host.Interfaces()

				r.host.set(fault)
				r.role.set(0)
				r.after(time.Minute)
				check(t, r, when, c.blamed)

				r.host.set(func(h *fakeHost) { h.all = healthy })
				r.after(2 * idleEvery)
				if s := r.Status()[0]; s.Unusable {
					t.Errorf("%s, %s: status after the repair = %+v", name, when, s)
				}
			})
		}
		inBubble(t, func(t *testing.T, r *rig) { check(t, r, "at the start", c.blamedAtStart) },
			func(cfg *Config) { cfg.Host.(*fakeHost).set(fault) })
	}
}
