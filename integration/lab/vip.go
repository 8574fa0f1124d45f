package lab

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"kineshim/integration/harness/cluster"
	"kineshim/testkit/wait"
)

var VIPs = []netip.Addr{netip.MustParseAddr("10.77.0.100"), netip.MustParseAddr("fd77::100")}

const vipPort = 2379

var vipSettings = fmt.Sprintf("vips: [{address: %q}, {address: %q}]\nvip_etcd: {port: %d, accept_plain_text: true}\n",
	VIPs[0], VIPs[1], vipPort)

const (
	// vipLease is how soon a host loses a virtual address after its gate closes, whatever happens
	// to kineshim.
	vipLease = 4 * time.Second
	// vipUnseen is how long a gate's state may be unknown: on a busy machine, a status request
	// takes up to a second.
	vipUnseen = 1100 * time.Millisecond
	// vipLapse is how long a virtual address may be in the wrong place. A kineshim that was frozen
	// just before a renewal still does it when it wakes up, and then sees that it has lost the
	// role.
	vipLapse       = 500 * time.Millisecond
	watchVIPsEvery = 20 * time.Millisecond
)

// span is a period in which a condition held: it began at some time after from, and was last seen
// by a request sent at to.
type span struct{ from, to time.Time }

// sights are all periods in which a condition was seen to hold.
type sights struct {
	spans []span
	now   bool // it held at the last poll
}

// fact is that a virtual address is on a node's host; without an address, that the node's gate is
// open.
type fact struct {
	node string
	vip  netip.Addr
}

// vipWatch knows where the virtual addresses are, from the hosts' kernels, and when the gates are
// open, as the nodes report it.
type vipWatch struct {
	// excused is a host that was given the addresses by hand.
	excused string
	// report logs where the addresses move.
	report *report

	mu   sync.Mutex // guards what follows
	seen map[fact]sights
	err  error // the last one
	// lastTaker is the host whose kernel most recently got an address.
	lastTaker string
	// servesSolo is each node's last response.
	servesSolo map[string]bool
	// resumed has the moments of noteThaw.
	resumed map[string][]span
}

func newVIPWatch(s *report) *vipWatch {
	return &vipWatch{report: s, seen: map[fact]sights{}, servesSolo: map[string]bool{}, resumed: map[string][]span{}}
}

func (w *vipWatch) setServesSolo(node string, yes bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.servesSolo[node] = yes
}

// noteThaw records that a solo primary resumes with an open gate, because it has no leader lease that could
// have expired. If it was about to stop, the gate closes before a poll can see that. Whatever the node has
// claimed, the kernels must show that no other host has had an address since this one.
func (w *vipWatch) noteThaw(node string, at time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.lastTaker == node && w.servesSolo[node] {
		w.resumed[node] = append(w.resumed[node], span{at, at})
	}
}

// add records the result of a poll, given when the request was sent and when the response arrived.
func (w *vipWatch) add(f fact, asked, answered time.Time, holds bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.seen[f]
	if holds != s.now && f.vip.IsValid() {
		w.report.Logf("%s has %s: %v", f.node, f.vip, holds)
		if holds {
			w.lastTaker = f.node
		}
	}
	if holds && s.now {
		s.spans[len(s.spans)-1].to = answered
	} else if holds {
		s.spans = append(s.spans, span{asked, answered})
	}
	s.now = holds
	w.seen[f] = s
}

func (w *vipWatch) get(f fact) sights {
	w.mu.Lock()
	defer w.mu.Unlock()
	return sights{slices.Clone(w.seen[f].spans), w.seen[f].now}
}

// watch polls a host's kernel until ctx is canceled.
func (w *vipWatch) watch(ctx context.Context, r *Rig, host string) {
	var h *netlink.Handle
	err := r.Net.In(host, func() (err error) {
		h, err = netlink.NewHandle(unix.NETLINK_ROUTE)
		return err
	})
	for ; err == nil && ctx.Err() == nil; wait.For(ctx, watchVIPsEvery) {
		asked := time.Now()
		var there []netlink.Addr
		if there, err = h.AddrList(nil, netlink.FAMILY_ALL); errors.Is(err, netlink.ErrDumpInterrupted) {
			err = nil // retry
			continue
		}
		for _, vip := range VIPs {
			w.add(fact{host, vip}, asked, asked, slices.ContainsFunc(there, func(a netlink.Addr) bool {
				return a.IP.Equal(vip.AsSlice())
			}))
		}
	}
	if h != nil {
		h.Close()
	}
	if err != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.err = fmt.Errorf("watch the virtual addresses of %s: %w", host, err)
	}
}

// problem returns what is wrong if this node, and no other, should have all the addresses.
func (w *vipWatch) problem(node string) string {
	for _, host := range cluster.DataNodes {
		for _, vip := range VIPs {
			if has := w.get(fact{host, vip}).now; has != (host == node) {
				return fmt.Sprintf("%s on %s: %v, and %s is the primary", vip, host, has, node)
			}
		}
	}
	return ""
}

// check returns the times in which a host had an address although its gate had been closed for
// longer than the lease.
func (w *vipWatch) check() (found []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	seen := false
	for f, there := range w.seen {
		if !f.vip.IsValid() || f.node == w.excused {
			continue
		}
		open := slices.Concat(w.seen[fact{node: f.node}].spans, w.resumed[f.node])
		for _, s := range there.spans {
			seen = true
			if from, lapse := outside(s, open); lapse > vipLapse {
				found = append(found, fmt.Sprintf(
					"%s was on %s from %s on, though its gate had been closed for longer than the lease of %s",
					f.vip, f.node, from.Format(time.TimeOnly), vipLease))
			}
		}
	}
	if !seen {
		found = append(found, "no virtual address was ever seen on a host")
	}
	if w.err != nil {
		found = append(found, w.err.Error())
	}
	return found
}

// outside returns the first part of a span, if it is longer than a lapse, that no open gate
// accounts for.
func outside(s span, open []span) (from time.Time, lapse time.Duration) {
	for at := s.from; at.Before(s.to); at = at.Add(watchVIPsEvery) {
		right := slices.ContainsFunc(open, func(g span) bool {
			return at.After(g.from.Add(-vipUnseen)) && at.Before(g.to.Add(vipLease+vipUnseen))
		})
		if right {
			lapse = 0
		} else if lapse += watchVIPsEvery; lapse > vipLapse {
			return at.Add(-lapse), lapse
		}
	}
	return from, 0
}
