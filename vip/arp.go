package vip

import (
	"fmt"
	"net/netip"
	"slices"
	"time"
)

// speak announces the address, or asks whether another host claims it, when either is due.
func (k *keeper) speak(now time.Time) error {
	if now.Before(k.muteUntil) {
		return nil
	}

	if !now.Before(k.nextAnnouncement()) {
		if err := k.announce(now); err != nil {
			return err
		}
	}

	if now.Sub(k.probedAt) >= watchEvery && k.hasRole() {
		k.probedAt = now
		return k.segment.Probe()
	}
	return nil
}

// announce claims the address, and solicits the gateways if that is due. It checks the role right
// before each of these. A process that was stopped since the last check must not send them, since
// it would lead clients away from the new holder.
func (k *keeper) announce(now time.Time) error {
	var gateways []netip.Addr
	if k.solicitationDue(now) {
		gateways = k.host.Gateways(k.place)
	}

	if !k.hasRole() {
		return nil
	}
	if err := k.segment.Announce(); err != nil {
		return err
	}

	for _, gateway := range gateways {
		if !k.hasRole() {
			return nil
		}
		if err := k.segment.Solicit(gateway); err != nil {
			return err
		}
	}

	// After a delay, this one stands for all that are overdue. A burst could exceed a switch's limit.
	k.announcedAt = now
	for k.announced < len(announceAt) && !now.Before(k.nextAnnouncement()) {
		k.announced++
	}
	return nil
}

func (k *keeper) hasRole() bool {
	_, yes := k.role.Holds()
	return yes
}

func (k *keeper) announceAnew(now time.Time) { k.announced, k.since, k.muteUntil = 0, now, time.Time{} }

func (k *keeper) nextAnnouncement() time.Time {
	if k.announced < len(announceAt) {
		return k.since.Add(announceAt[k.announced])
	}
	return k.announcedAt.Add(announceEvery)
}

// claimed handles a neighbor's claim to the address.
func (k *keeper) claimed(now time.Time, c Claim) {
	peers := k.peerMACs()
	switch {
	case slices.Contains(peers, c.MAC):
		// Its kernel keeps the address for the rest of its lifetime, which is no reason to wait. But
		// hosts that received this reply must be corrected.
		k.peerAt = now
		if !c.Request {
			k.silence.answeredAt = now
		}
		if k.serving && k.held && now.Sub(k.announcedAt) >= contestEvery {
			k.announceAnew(now)
		}
		return
	case k.isOwnMAC(now, c.MAC):
		return
	case len(peers) == 0 && !k.serving:
		return // it may be the other data node's
	case k.foreign != c.MAC:
		if line := k.logLimit.Allow(now, "claim", c.MAC); line.Due {
			k.log.Warn("another host has the virtual address: it is neither of the data nodes", "mac", c.MAC, "held", k.held,
				"suppressed", line.Suppressed)
		}
		k.mu.Lock()
		k.status.Conflicts++
		k.mu.Unlock()
	}
	k.foreign, k.foreignAt = c.MAC, now
}

// reviewConflict forgets a claim that wasn't repeated, or that came from a data node's new
// interface before that was known.
func (k *keeper) reviewConflict(now time.Time) {
	if k.foreign == "" {
		return
	}

	ofDataNode := slices.Contains(k.peerMACs(), k.foreign) || slices.Contains(k.ownMACs, k.foreign)
	if now.Sub(k.foreignAt) <= claimLasts && !ofDataNode {
		return
	}

	if line := k.logLimit.Allow(now, "unclaimed", k.foreign); line.Due {
		k.log.Info("no other host claims the virtual address any more", "mac", k.foreign, "suppressed", line.Suppressed)
	}
	k.foreign, k.lookedAt = "", time.Time{}
}

// conflict is the message for the operator if a foreign host has the address.
func (k *keeper) conflict() string {
	return fmt.Sprintf("another host, %s, has the address, so this node doesn't take it. %s",
		k.foreign, k.conflictRemedy())
}

// conflictRemedy allows for the other data node, whose hardware addresses are unknown until its
// first message.
func (k *keeper) conflictRemedy() string {
	if len(k.peerMACs()) == 0 {
		return "If that is the other server (ip -brief link there), check the network and firewall between the " +
			"servers. Otherwise, give that host another IP address"
	}
	return "Find that host by its hardware address and give it another IP address"
}

// linkChanged handles an interface's new state. When a link comes back, it may lead to another
// switch, and IPv6 addresses are gone.
func (k *keeper) linkChanged(now time.Time, l Link) {
	if !k.placed {
		k.notUntil, k.lookedAt = time.Time{}, time.Time{}
		return
	}

	k.hostChanged = true
	if l.Readdressed {
		if k.held && l.Index == k.place.Index { // the order of the addresses may have changed
			k.putAt = now.Add(-renewEvery)
		}
		return
	}
	if l.Index == k.place.Index && l.MAC != "" && l.MAC != k.place.MAC.String() {
		k.newMAC(now, l.MAC)
	}
	if l.Index != k.place.Index || l.Up == k.up {
		return
	}
	k.up = l.Up
	if !l.Up {
		k.log.Warn("the virtual address's interface has no carrier", "interface", k.place.Interface)
		return
	}
	k.log.Info("the virtual address's interface is up again", "interface", k.place.Interface)
	k.notUntil, k.lookedAt = time.Time{}, time.Time{}
	if k.held {
		k.putAt = now.Add(-renewEvery)
		k.announceAnew(now)
	}
}

// newMAC handles another hardware address of the interface, as of a bond that has failed over, or
// of a bridge that has lost a port. The next step opens another segment, which announces it.
func (k *keeper) newMAC(now time.Time, mac string) {
	k.log.Info("the virtual address's interface has a new hardware address", "interface", k.place.Interface, "mac", mac)
	k.closeSegment()
	k.notUntil, k.lookedAt, k.probing = time.Time{}, time.Time{}, false
	if k.held {
		k.announceAnew(now)
	}
}
