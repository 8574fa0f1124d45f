package vip

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// stay keeps the address after this node has lost the role, until the other data node claims it.
// Otherwise clients that connect in between would get no response, and retry only after a second.
// While the other node answers, connections continue, because requests that wait for the new
// primary are answered through this node. If it doesn't, connections are reset and new ones
// refused.
func (k *keeper) stay(now time.Time) {
	if k.leftRole.IsZero() {
		k.leftRole = now
		k.log.Info("the virtual address stays until the other data node takes it", "atMost", stayFor)
	}
	if k.ending || !k.inTouch() {
		k.conns.Refuse(k.vip.Address.Addr())
	}
	// If a foreign host has the address, the other node doesn't take it.
	unwanted := k.foreign != ""
	// A process that resumes after a freeze may renew an expired address just before it gives up
	// the role. There are no clients to keep then.
	resumed := k.leftRole.Sub(k.lateAt) < briefly
	if unwanted || resumed || k.peerAt.After(k.leftRole) || now.Sub(k.leftRole) >= stayFor || !k.prolong(now) {
		k.release(now)
	}
}

// prolong renews the address without the role, but only briefly: whatever happens to this process,
// the kernel must remove the address in time. It reports false if the kernel may have removed it
// already, as after this process was stopped for a while: the other node may have held the address
// for a long time.
func (k *keeper) prolong(now time.Time) bool {
	age := now.Sub(k.putAt)
	if age < renewEvery || age >= leaseFor-leaseEarly || now.Sub(k.leftRole) > prolongFor {
		return age < leaseFor-leaseEarly
	}
	err := k.host.Put(k.place)
	k.putAt = now
	return err == nil && time.Since(now) < renewEvery
}

// release removes the address immediately, after resetting its connections while the clients can
// still be reached.
func (k *keeper) release(now time.Time) {
	addr := k.vip.Address.Addr()
	k.conns.Refuse(addr)
	if err := k.host.Sever(addr); err != nil && !errors.Is(err, ErrCannotSever) {
		k.log.Warn("connections to the virtual address may hang", "error", err)
	}
	if err := k.host.Remove(k.place); err != nil {
		k.fail(now, fmt.Errorf("%w; the kernel removes it within %v", err, leaseFor+time.Second))
		k.held = !k.ending // it is tried again
		return
	}
	k.conns.Refuse(addr) // connections accepted in the meantime
	k.conns.Admit(addr)  // an operator may have added the address here by hand
	k.held, k.leftAt, k.leftRole = false, now, time.Time{}
	k.log.Info("the virtual address has left this node", "interface", k.place.Interface)
	k.report("")
}

// tickleAt is when the old holder's clients are tickled, after the address was taken. Any packet may
// be lost, and a client may have missed the first announcements. A live connection is unaffected.
var tickleAt = []time.Duration{0, time.Second, 5 * time.Second, announceEvery + 5*time.Second}

// oldClients are the connections that the other data node had when this one took the address.
type oldClients struct {
	connections []Connection
	since       time.Time
	tickled     int // how many of tickleAt are done
}

func (k *keeper) noteOldClients(now time.Time) {
	if k.peerConns == nil {
		return
	}

	elsewhere := func(c Connection) bool { return c.At.Addr() != k.vip.Address.Addr() }
	k.oldClients = oldClients{connections: slices.DeleteFunc(k.peerConns(), elsewhere), since: now}
}

// tickle runs after an announcement, because the clients' responses must arrive here.
func (k *keeper) tickle(now time.Time) {
	old := &k.oldClients
	due := old.tickled < len(tickleAt) && now.Sub(old.since) >= tickleAt[old.tickled]
	if !due || len(old.connections) == 0 {
		return
	}

	old.tickled++
	if err := k.host.Tickle(k.vip.Address.Addr(), old.connections); err != nil {
		k.log.Warn("clients of the old holder may take seconds to reconnect", "error", err)
	} else if old.tickled == 1 {
		k.log.Info("prompted clients of the old holder to reconnect", "clients", len(old.connections))
	}
}
