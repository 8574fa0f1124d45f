package doctor

import (
	"context"
	"net/netip"
	"testing"

	"kineshim/doctor/doctortest"
	"kineshim/vip"
)

// claimants is a segment, by address. Other addresses are behind a router.
type claimants map[string]vip.Claimants

func (all claimants) find(_ context.Context, port netip.AddrPort) (vip.Claimants, error) {
	c, ok := all[port.Addr().String()]
	if !ok {
		return c, vip.ErrNotNeighbor
	}
	return c, nil
}

func TestAddressConflicts_NamesOnlyOtherDevices(t *testing.T) {
	const a, b, w = "192.168.1.10", "192.168.1.11", "192.168.1.12"
	peer, stranger, both := []string{peerMAC}, []string{strangerMAC}, []string{peerMAC, strangerMAC}

	for name, c := range map[string]struct {
		segment claimants
		want    []string
	}{
		"healthy":   {claimants{a: {Own: true}, b: {MACs: peer}}, []string{"ok no other device", "ok only"}},
		"b is off":  {claimants{b: {}}, nil},
		"two cards": {claimants{w: {MACs: both, Accepts: both}}, []string{"ok several interfaces"}},
		"its own":   {claimants{a: {Own: true, MACs: stranger}}, []string{"FAIL of a: " + strangerMAC + " // DHCP"}},
		"w's":       {claimants{w: {MACs: both, Accepts: peer}}, []string{"FAIL of w: " + strangerMAC + " // DHCP"}},
		"w is down": {claimants{w: {MACs: both}}, []string{"warn may have // on w: ip -brief link"}},
		"a proxy": {
			claimants{a: {Own: true, MACs: stranger}, b: {MACs: stranger}}, []string{"ok no other device", "ok only"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			doctortest.Expect(t, newNode(t).checkAddressConflicts(t.Context(), c.segment.find), c.want...)
		})
	}
}

func TestAddressConflicts_NeedsRoot(t *testing.T) {
	denied := func(context.Context, netip.AddrPort) (vip.Claimants, error) {
		return vip.Claimants{}, vip.ErrNotPermitted
	}
	doctortest.Expect(t, newNode(t).checkAddressConflicts(t.Context(), denied), "warn can't check // sudo")
}
