package vip

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// Inspect sends inspectProbes probes and listens for inspectFor. No client is waiting, so it takes
// more time than a Runner.
const (
	inspectFor    = time.Second
	inspectProbes = 3
)

// Inspection is the state of a virtual address on this machine, for shimctl doctor.
type Inspection struct {
	// Place is the interface that would get the address. Up: it has a carrier.
	Place Place
	Up    bool
	// Subnet: the address is in one of the interface's subnets. It need not be if the operator has
	// configured the interface.
	Subnet bool
	// Held: a kineshim on this machine has it at the moment. Then the neighbors are not asked.
	Held bool
	// Claims are the hardware addresses of other hosts that answer for it, sorted. The other data
	// node may be among them.
	Claims []string
}

// Inspect finds the interface that would get the address, and asks the neighbors who has it, for
// inspectFor or until ctx is done. It claims and changes nothing. The error is ErrNoInterface,
// ErrNotOurs, or why the neighbors could not be asked. The Inspection is valid as far as possible
// even then. member has this member's own addresses.
func Inspect(ctx context.Context, h Host, v VIP, member ...netip.Addr) (Inspection, error) {
	all, err := h.Interfaces()
	if err != nil {
		return Inspection{}, err
	}
	p, err := findPlace(h, v, all, member)
	s := Inspection{Place: p}
	for _, i := range all {
		s.Held = s.Held || slices.ContainsFunc(i.Addresses, func(a HostAddress) bool {
			return a.Leased && a.Addr() == v.Address.Addr()
		})
		if i.Index == p.Index && i.Name == p.Interface {
			s.Up, s.Subnet = i.Up, subnetOf(i, v.Address.Addr()) >= 0
		}
	}
	if err != nil || s.Held || !s.Up {
		return s, err
	}
	if err := h.Able(); err != nil {
		return s, err
	}
	s.Claims, err = claims(ctx, h, p)
	return s, err
}

// claims returns which hosts answer when the neighbors are asked.
func claims(ctx context.Context, h Host, p Place) ([]string, error) {
	var mu sync.Mutex // guards heard
	heard := map[netip.Addr][]string{}
	segment, err := h.Open(p, func(c Claim) {
		mu.Lock()
		defer mu.Unlock()
		if !slices.Contains(heard[c.Address], c.MAC) {
			heard[c.Address] = append(heard[c.Address], c.MAC)
		}
	})
	if err != nil {
		return nil, err
	}
	for n := 0; n < inspectProbes && err == nil && ctx.Err() == nil; n++ {
		err = segment.Probe()
		t := time.NewTimer(inspectFor / inspectProbes)
		select {
		case <-t.C:
		case <-ctx.Done():
			t.Stop()
		}
	}
	err = errors.Join(err, segment.Close())
	mu.Lock()
	defer mu.Unlock()
	return slices.Sorted(slices.Values(heard[p.Address.Addr()])), err
}
