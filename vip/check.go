package vip

import (
	"errors"
	"fmt"
	"net/netip"
)

// ErrReserved: the address is the network or broadcast address of one of the machine's subnets.
var ErrReserved = errors.New("reserved address")

// Check returns why the address can't be placed on this machine: ErrReserved, ErrNoInterface or
// ErrNotOurs. It needs no capabilities and sends nothing. checkReserved gets the address with the
// prefix length of its interface's subnet.
func Check(h Host, v VIP, checkReserved func(netip.Prefix) error) error {
	all, err := h.Interfaces()
	if err != nil {
		return err
	}
	if err := notOurs(v, all); err != nil { // first, because findPlace finds no subnet for the machine's own address
		return err
	}
	p, err := findPlace(h, v, all, nil) // all interfaces of a tie give the same result
	if err != nil {
		return err
	}
	for _, i := range all {
		if bits := subnetOf(i, v.Address.Addr()); i.Name == p.Interface && bits >= 0 {
			if err := checkReserved(netip.PrefixFrom(v.Address.Addr(), bits)); err != nil {
				return fmt.Errorf("%w on %s: %w", ErrReserved, i.Name, err)
			}
		}
	}
	return nil
}
