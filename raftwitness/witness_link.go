package raftwitness

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"kineshim/internal/process/loglimit"
	"kineshim/internal/record"
	"kineshim/internal/timers"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/transport"
)

const (
	// The backoff between attempts to open the link. Up to half is subtracted at random, because the
	// sites of a shared witness lose their links at the same moment.
	relinkMinDelay, relinkMaxDelay = 100 * time.Millisecond, time.Second
	// relinkOlderDelay applies while the witness's version has no links.
	relinkOlderDelay = 30 * time.Second
)

// isRemote reports whether this voter is a witness outside the site.
func (n *Node) isRemote() bool { return n.cfg.Identity.Self().Remote() }

// keepLink keeps a data node's link to the witness open until ctx is done. Nothing is concluded from
// a lost link: the witness keeps its promise, and the leader its lease.
func (n *Node) keepLink(ctx context.Context) {
	if n.cfg.Identity.Role != record.Data || n.cfg.Older != nil {
		return
	}

	lines := loglimit.New(loglimit.EveryMinute)
	for delay := relinkMinDelay; ctx.Err() == nil; delay = min(2*delay, relinkMaxDelay) {
		if witness, ok := find(n.peers(), func(p member.Peer) bool { return p.Role == record.Witness }); ok {
			lasted, err := n.holdLink(ctx, witness.Member)
			switch {
			case errors.Is(err, errors.ErrUnsupported):
				n.awaitUpgrade(ctx, witness.ServerID)
			case lasted > relinkMaxDelay && ctx.Err() == nil:
				delay = relinkMinDelay
				if witness.Remote() && lines.Allow(time.Now(), "link", "").Due {
					n.cfg.Log.Info("the link to the witness has ended; reconnecting", "error", err)
				}
			}
		}

		timers.Sleep(ctx, delay-rand.N(delay/2))
	}
}

// awaitUpgrade waits for relinkOlderDelay, or until the witness is replaced.
func (n *Node) awaitUpgrade(ctx context.Context, witness string) {
	for began := time.Now(); time.Since(began) < relinkOlderDelay && !n.replaced(witness); {
		if !timers.Sleep(ctx, timers.Align(relinkMaxDelay)) {
			return
		}
	}
}

// holdLink opens one link, and returns how long it lasted and why it ended. If none can be opened, the
// probes report the cause.
func (n *Node) holdLink(ctx context.Context, witness record.Member) (lasted time.Duration, err error) {
	address, _ := n.addressOf(witness) // the dial fails without one
	serve, err := n.group.DialLink(ctx, witness.ServerID, address)
	if err != nil {
		return 0, err
	}

	began := time.Now()
	err = serve()
	if witness.Remote() && ctx.Err() == nil {
		n.group.DisconnectIdle(witness.ServerID)
		n.dismissIfReplaced(witness.ServerID, address)
	}
	return time.Since(began), err
}

// dismissIfReplaced tells a remote witness that it was replaced, so that it doesn't report the site as
// down. A witness on site learns that when its next call is refused.
func (n *Node) dismissIfReplaced(witness, address string) {
	if !n.replaced(witness) {
		return
	}

	notice := transport.GiveUp{Why: n.refuseNonVoter(witness).Error()}
	if _, err := n.group.Call(transport.Direct, witness, address, sendTimeout, notice); err != nil {
		n.cfg.Log.Warn("can't notify the old witness that it was replaced: run raftwitness leave there",
			"address", address, "error", err)
	}
}
