package vip

import (
	"context"
	"errors"
	"sync"
)

// CleanUp removes the virtual addresses that a killed kineshim has left on this machine, and
// returns where they were. The kernel would soon remove them by itself. It keeps addresses that are
// configured permanently, and everything that a hook moves.
func CleanUp(h Host, vips []VIP) (removed []Place, err error) {
	left, err := leftBehind(h, vips)
	for _, p := range left {
		if rerr := h.Remove(p); rerr != nil {
			err = errors.Join(err, rerr)
			continue
		}
		removed = append(removed, p)
	}
	return removed, err
}

// AwaitTakeover returns when another host has claimed each of the addresses that CleanUp would
// remove, when their lifetimes are about to expire, or when ctx is done. Until then this machine's
// kernel refuses connections to them, and clients try again immediately. Without any holder, they
// would wait for a second.
func AwaitTakeover(ctx context.Context, h Host, vips []VIP) error {
	left, err := leftBehind(h, vips)
	ctx, cancel := context.WithTimeout(ctx, leaseFor-leaseEarly)
	defer cancel()
	var all sync.WaitGroup
	errs := make([]error, len(left))
	for i, p := range left {
		all.Go(func() { errs[i] = awaitClaim(ctx, h, p) })
	}
	all.Wait()
	return errors.Join(append(errs, err)...)
}

func awaitClaim(ctx context.Context, h Host, p Place) error {
	claimed := make(chan struct{}, 1)
	s, err := h.Open(p, func(c Claim) {
		if c.Address == p.Address.Addr() {
			offer(claimed, struct{}{})
		}
	})
	if err != nil {
		return err
	}
	select {
	case <-claimed:
	case <-ctx.Done():
	}
	return s.Close()
}

// leftBehind returns the addresses that the kernel is about to remove, and where they are.
func leftBehind(h Host, vips []VIP) (left []Place, err error) {
	all, err := h.Interfaces()
	if err != nil {
		return nil, err
	}
	for _, v := range vips {
		for _, i := range all {
			for _, a := range i.Addresses {
				if !v.HookOnly && a.Leased && a.Addr() == v.Address.Addr() {
					left = append(left, Place{Address: a.Prefix, Interface: i.Name, Index: i.Index, MAC: i.MAC})
				}
			}
		}
	}
	return left, nil
}
