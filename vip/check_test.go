package vip

import (
	"errors"
	"net/netip"
	"testing"

	"kineshim/internal/config"
)

// oneSubnet is a Host that only lists its interface.
type oneSubnet struct{ Host }

func (oneSubnet) Interfaces() ([]Interface, error) {
	return []Interface{{Name: "eth0", Addresses: []HostAddress{{Prefix: netip.MustParsePrefix("192.0.2.10/25")}}}}, nil
}

func TestCheck_UsesTheSubnetOfTheInterface(t *testing.T) {
	for _, c := range []struct {
		address, iface string
		want           error
	}{
		{"192.0.2.50/32", "", nil},
		{"198.51.100.0/32", "eth0", nil},
		{"192.0.2.0/32", "", ErrReserved},
		{"192.0.2.127/24", "eth0", ErrReserved},
		{"192.0.2.50/32", "eth1", ErrNoInterface},
		{"192.0.2.200/24", "", ErrNoInterface},
		{"192.0.2.10/32", "", ErrNotOurs},
	} {
		v := VIP{Address: netip.MustParsePrefix(c.address), Interface: c.iface}
		err := Check(oneSubnet{}, v, config.CheckHostAddress)
		if !errors.Is(err, c.want) {
			t.Errorf("%s on %q: got %v, want %v", c.address, c.iface, err, c.want)
		}
	}
}
