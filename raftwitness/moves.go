package raftwitness

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"kineshim/internal/record"
)

// Move is a member that calls from an unknown address, and doesn't answer at its known ones.
//
// A move is reported, but never followed. The caller may be a copy of a voter that only this one can't
// reach. If each server dialed another copy of the witness, both would have a majority.
type Move struct {
	Name string
	From netip.Addr
	// Known is the member's Raft address, host:port.
	Known string
}

func (m Move) String() string {
	host, _, _ := net.SplitHostPort(m.Known)
	return fmt.Sprintf("%s connects from %s, but is known at %s", m.Name, m.From, host)
}

// Moves returns the members that appear to have a new address.
func (n *Node) Moves() (all []Move) {
	for _, m := range n.OtherVoters() {
		if move, moved := n.moveOf(m); moved {
			all = append(all, move)
		}
	}
	return all
}

func (n *Node) moveOf(m record.Member) (_ Move, moved bool) {
	from, oneWay := n.callers.oneWay(m.ServerID)
	if !oneWay || n.isRemote() { // a remote witness only sees the address of their router
		return Move{}, false
	}

	known := n.addresses(m)
	isKnown := slices.ContainsFunc(known, func(address string) bool {
		host, _, _ := net.SplitHostPort(address)
		ip, _ := netip.ParseAddr(host)
		return ip.Unmap() == from || slices.Contains(n.cfg.Hosts.Known(host), from)
	})
	if isKnown {
		return Move{}, false
	}
	return Move{Name: m.Name, From: from, Known: n.statedAddress(m)}, true
}

// OwnAddress returns the Raft address at which this voter should be.
func (n *Node) OwnAddress() string { return n.statedAddress(n.cfg.Identity.Self().Member) }

// statedAddress returns the address to show to operators, who may have overridden the record's.
func (n *Node) statedAddress(m record.Member) string {
	if n.cfg.Address != nil && n.cfg.Address(m.Name) != "" {
		return n.cfg.Address(m.Name)
	}
	return n.peer(m).Raft
}

const (
	// callsWithin spans two requests for the health report, which every running member makes.
	callsWithin = 15 * time.Second
	// oneWayMisses is how often a call must be followed by a failed dial. That happens once when a
	// member stops, and once more when it starts during a dial.
	oneWayMisses = 3
)

// callers finds the voters that keep calling this one, but can't be called.
type callers struct {
	mu       sync.Mutex
	byServer map[string]*caller
}

type caller struct {
	from     netip.Addr
	lastCall time.Time
	// calledSinceMiss is true if a call has arrived since the last failed dial.
	calledSinceMiss bool
	// misses counts the failed dials that followed a call, since the last successful dial.
	misses int
}

// admittedFrom records a call by a voter whose log was verified.
func (cs *callers) admittedFrom(server string, from netip.Addr) {
	if !from.IsValid() || from.IsLoopback() { // a local proxy or tunnel hides the address
		return
	}

	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.byServer == nil {
		cs.byServer = map[string]*caller{}
	}
	if c := cs.byServer[server]; c == nil || c.from != from {
		cs.byServer[server] = &caller{from: from}
	}
	cs.byServer[server].called()
}

// askedFrom records a call that even a rejected copy may make, so it can't introduce an address.
func (cs *callers) askedFrom(server string, from netip.Addr) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c := cs.byServer[server]; c != nil && c.from == from {
		c.called()
	}
}

func (c *caller) called() {
	if time.Since(c.lastCall) > callsWithin {
		c.misses = 0
	}
	c.lastCall, c.calledSinceMiss = time.Now(), true
}

// dialed records whether the server was reached at one of its known addresses.
func (cs *callers) dialed(server string, reached bool) {
	cs.mu.Lock()
	defer cs.mu.Unlock()

	c := cs.byServer[server]
	switch {
	case c == nil:
	case reached:
		c.misses = 0
	case c.calledSinceMiss:
		c.misses++
		c.calledSinceMiss = false
	}
}

// oneWay returns the address from which the server calls, if it can't be called.
func (cs *callers) oneWay(server string) (from netip.Addr, ok bool) {
	cs.mu.Lock()
	defer cs.mu.Unlock()

	c := cs.byServer[server]
	if c == nil || c.misses < oneWayMisses || time.Since(c.lastCall) > callsWithin {
		return netip.Addr{}, false
	}
	return c.from, true
}
