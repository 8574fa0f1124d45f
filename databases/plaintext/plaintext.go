// Package plaintext decides which clients may use applications' databases without TLS: the cluster's own
// machines and pods.
//
// That keeps a client elsewhere from exposing its queries by accident. It is no access control, since
// anyone may connect with TLS.
package plaintext

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"kineshim/internal/timers"
	"kineshim/postgres/pgproxy"
)

const (
	// trustFor is how long an address is admitted without another read, even if its Node has been deleted.
	trustFor = 20 * time.Second
	// readGap is the pause between reads, which a refused client that keeps retrying would otherwise cause
	// back to back.
	readGap = time.Second
	// readTimeout is below the usual connection timeouts of drivers, so that they can show the reason.
	readTimeout = 3 * time.Second
)

// Policy is safe for concurrent use.
type Policy struct {
	known func() []string
	read  func(context.Context) ([]string, error)

	turn chan struct{} // lets concurrent clients share a read
	last atomic.Pointer[reading]
}

// NewPolicy admits the IP addresses and prefixes that the functions return, and ignores any other text.
// known must not block. With an error, read may return some of its addresses.
func NewPolicy(known func() []string, read func(context.Context) ([]string, error)) *Policy {
	p := &Policy{known: known, read: read, turn: make(chan struct{}, 1)}
	p.last.Store(new(reading))
	return p
}

// reading is the outcome of a call of Policy.read.
type reading struct {
	began, ended time.Time
	networks     networks
	err          error
}

// Admit implements pgproxy.Config.AdmitPlainText. It refuses a client only after a read that began when
// the client was already connected, so a new Node or pod needs no second attempt.
func (p *Policy) Admit(ctx context.Context, client netip.Addr) error {
	if client.IsLoopback() || parse(p.known()).contain(client) {
		return nil
	}
	if r := p.last.Load(); time.Since(r.ended) < trustFor && r.networks.contain(client) {
		return nil
	}

	r := p.readSince(ctx, time.Now())
	if r.networks.contain(client) {
		return nil
	}

	// Many drivers show only the message of an error, so the remedy can't be a hint.
	remedy := fmt.Sprintf("Use sslmode=require (node-postgres: sslmode=no-verify), or add %s to "+
		"applications.plain_text_from with shimctl config edit", netip.PrefixFrom(client, client.BitLen()))
	if r.err != nil {
		return fmt.Errorf("%s needs TLS while the cluster's addresses are unknown. %s, or %w: %w",
			client, remedy, pgproxy.ErrUndecided, r.err)
	}
	return fmt.Errorf("%s needs TLS, because it is no known address of this cluster's machines or pods. %s",
		client, remedy)
}

// readSince returns a reading that began no earlier than that.
func (p *Policy) readSince(ctx context.Context, since time.Time) *reading {
	p.turn <- struct{}{}
	defer func() { <-p.turn }()

	previous := p.last.Load()
	if !previous.began.Before(since) {
		return previous
	}
	if !timers.Sleep(ctx, max(0, readGap-time.Since(previous.ended))) {
		return &reading{err: ctx.Err()}
	}

	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	r := &reading{began: time.Now()}
	addresses, err := p.read(ctx)
	r.ended, r.networks, r.err = time.Now(), parse(addresses), err

	// Trouble with the datastore must not lock out the pods that have been admitted so far.
	if err != nil {
		r.networks = append(r.networks, previous.networks...)
	}
	slices.SortFunc(r.networks, netip.Prefix.Compare)
	r.networks = slices.Compact(r.networks)

	p.last.Store(r)
	return r
}

type networks []netip.Prefix

func parse(addresses []string) (all networks) {
	for _, text := range addresses {
		if prefix, err := netip.ParsePrefix(text); err == nil {
			all = append(all, prefix)
		} else if ip, err := netip.ParseAddr(text); err == nil {
			ip = ip.Unmap()
			all = append(all, netip.PrefixFrom(ip, ip.BitLen()))
		}
	}
	return all
}

func (all networks) contain(ip netip.Addr) bool {
	return slices.ContainsFunc(all, func(network netip.Prefix) bool { return network.Contains(ip) })
}
