package vip

import (
	"net/netip"
	"time"
)

// drainFuncs are a keeper's inputs and output for draining; see Config.
type drainFuncs struct {
	peerDrains  func(netip.Addr) bool
	lastBacklog func() time.Time
	changed     func()
}

// leaveToOldHolder returns for how much longer the new primary must not take the address, as far as
// known now.
func (k *keeper) leaveToOldHolder(now time.Time) time.Duration {
	since := now.Sub(k.servesAt)
	switch {
	case !k.inTouch() || !k.peerHolds():
		return 0
	case k.drain.peerDrains != nil && k.drain.peerDrains(k.vip.Address.Addr()):
		return drainFor - since
	}
	return leaveTo - since
}

// draining reports whether responses to requests that have waited on this node, the old holder, may
// still have to leave through the address.
func (k *keeper) draining(now time.Time) bool {
	if k.leftRole.IsZero() || now.Sub(k.leftRole) >= drainFor || k.ending || k.drain.lastBacklog == nil {
		return false
	}
	last := k.drain.lastBacklog()
	return !last.Before(k.leftRole) && now.Sub(last) < passOn
}

func (k *keeper) reportDraining(now time.Time) {
	is := k.draining(now)
	k.mu.Lock()
	was := k.status.Draining
	k.status.Draining = is
	k.mu.Unlock()
	if is != was && k.drain.changed != nil {
		k.drain.changed()
	}
}
