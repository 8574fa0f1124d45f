package raftwitness

import (
	"cmp"
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"kineshim/internal/process/loglimit"
	"kineshim/internal/record"
	"kineshim/internal/timers"
)

const (
	// The backoff between attempts to open the link. Up to half is subtracted at random, because the
	// sites of a shared witness lose their links at the same moment.
	relinkMinDelay, relinkMaxDelay = 100 * time.Millisecond, time.Second
)

// isRemote reports whether this voter is a witness outside the site.
func (n *Node) isRemote() bool { return n.cfg.Identity.Self().Remote() }

// keepLink keeps a data node's link to the witness open until ctx is done. Nothing is concluded from
// a lost link: the witness keeps its promise, and the leader its lease.
func (n *Node) keepLink(ctx context.Context) {
	if n.cfg.Identity.Role != record.Data || n.cfg.Older != nil {
		return
	}

	var notices sync.WaitGroup
	defer notices.Wait()

	for ctx.Err() == nil {
		witness, ok := n.witness()
		if !ok {
			timers.Sleep(ctx, relinkMaxDelay)
			continue
		}

		address := n.keepLinkTo(ctx, witness)
		if witness.Remote() && n.replaced(witness.ServerID) {
			notices.Go(func() { n.dismissReplaced(ctx, witness.ServerID, address) })
		}
	}
}

// witness returns the witness, unless this voter is the witness.
func (n *Node) witness() (record.Member, bool) { return n.otherVoter(record.Witness) }

// keepLinkTo returns the witness's last address once it is no longer the witness, or ctx is done.
func (n *Node) keepLinkTo(ctx context.Context, witness record.Member) (address string) {
	lines := loglimit.New(loglimit.EveryMinute)
	for delay := relinkMinDelay; ctx.Err() == nil; delay = min(2*delay, relinkMaxDelay) {
		if current, _ := n.witness(); current != witness {
			break
		}

		address, _ = n.addressOf(witness) // the dial fails without one
		lasted, err := n.holdLink(ctx, witness, address)
		if lasted > relinkMaxDelay && ctx.Err() == nil {
			delay = relinkMinDelay
			if witness.Remote() && lines.Allow(time.Now(), "link", "").Due {
				n.cfg.Log.Info("the link to the witness has ended; reconnecting", "error", err)
			}
		}

		timers.Sleep(ctx, delay-rand.N(delay/2))
	}
	return cmp.Or(witness.Address, address)
}

// holdLink opens one link, and returns how long it lasted and why it ended. If none can be opened, the
// probes report the cause.
func (n *Node) holdLink(ctx context.Context, witness record.Member, address string) (time.Duration, error) {
	serve, err := n.group.DialLink(ctx, witness.ServerID, address)
	if err != nil {
		return 0, err
	}

	began := time.Now()
	err = serve()
	if witness.Remote() {
		n.group.DisconnectIdle(witness.ServerID)
	}
	return time.Since(began), err
}
