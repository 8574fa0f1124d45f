package vip

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestCleanUp_RemovesOnlyOwnAddresses(t *testing.T) {
	h := newFakeHost("192.168.1.10/24", "192.168.1.50/32", "192.168.1.51/32", "192.168.1.52/32", "192.168.1.53/32")
	for i, leased := range []bool{false, true, true, false, true} { // the last is another cluster's
		h.all[1].Addresses[i].Leased = leased
	}
	vips := []VIP{
		{Address: netip.MustParsePrefix("192.168.1.50/24")},
		{Address: netip.MustParsePrefix("192.168.1.51/32"), HookOnly: true},
		{Address: netip.MustParsePrefix("192.168.1.52/32")},
		{Address: netip.MustParsePrefix("192.168.1.99/32")},
	}
	removed, err := CleanUp(h, vips)
	if err != nil || len(removed) != 1 {
		t.Errorf("removed %v, %v", removed, err)
	}
	if d := cmp.Diff([]string{"ip addr del 192.168.1.50/32 dev eth0"}, h.done); d != "" {
		t.Error(d)
	}
}

// While no host has an address, clients hang. So a leftover address stays until the other node
// claims it.
func TestAwaitTakeover_WaitsForClaim(t *testing.T) {
	for name, c := range map[string]struct{ claimed, want time.Duration }{
		"claimed": {300 * time.Millisecond, 300 * time.Millisecond}, "unclaimed": {time.Hour, leaseFor - leaseEarly},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newFakeHost("192.168.1.50/32", "192.168.1.10/24")
				h.all[1].Addresses[0].Leased = true
				claim := Claim{Address: netip.MustParseAddr("192.168.1.50"), MAC: peerMAC}
				time.AfterFunc(c.claimed, func() { h.hear(claim) })
				began := time.Now()
				if err := AwaitTakeover(t.Context(), h, []VIP{{Address: netip.MustParsePrefix("192.168.1.50/24")}}); err != nil ||
					time.Since(began) != c.want {
					t.Errorf("after %v: %v", time.Since(began), err)
				}
				time.Sleep(2 * time.Hour)
			})
		})
	}
}

// On the real kernel: a leased address is removed immediately, a configured one stays.
func TestCleanUp_RealKernel(t *testing.T) {
	s := newSegment(t, "a")
	vip, fixed := netip.MustParseAddr("10.77.0.50"), netip.MustParseAddr("10.77.0.51")
	s.ip("a", "addr add 10.77.0.50/32 dev eth0 scope host valid_lft 3 preferred_lft 3")
	s.ip("a", "addr add 10.77.0.51/32 dev eth0")
	cmd := exec.Command("ip", "netns", "exec", s.ns("a"), os.Args[0])
	cmd.Env = append(os.Environ(), helperEnv+"=cleanup 10.77.0.50 10.77.0.51")
	b, err := cmd.CombinedOutput()
	out := string(b)
	if err != nil {
		t.Fatal(err, out)
	}
	if s.has("a", vip) || !s.has("a", fixed) {
		t.Errorf("after %q: %s", out, s.ip("a", "-o addr"))
	}
	// The address must not simply have expired.
	if out != "removed 10.77.0.50/32 from eth0\n" {
		t.Errorf("it reports %q", out)
	}
}

func cleanUpHelper(arg string) {
	var vips []VIP
	for a := range strings.FieldsSeq(arg) {
		vips = append(vips, VIP{Address: netip.MustParsePrefix(a + "/32")})
	}
	var k Kernel
	defer k.Close()
	removed, err := CleanUp(&k, vips)
	if err != nil {
		fmt.Println(err)
	}
	for _, p := range removed {
		fmt.Printf("removed %s from %s\n", p.Address, p.Interface)
	}
}
