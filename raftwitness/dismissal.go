package raftwitness

import (
	"context"
	"errors"
	"time"

	"kineshim/internal/pki"
	"kineshim/internal/timers"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/transport"
)

// A voter learns that it is void when its own call is refused. A remote witness that is refused gets no
// link, and so makes no call: the data nodes must notify it. Otherwise it could still elect a node that
// knows no better, and would report the site as down.

// A witness is usually replaced because it is unreachable, so its notice is repeated.
const dismissEvery, dismissFor = 30 * time.Second, 7 * 24 * time.Hour

// dismissIfBreached notifies a remote witness whose reply was refused permanently. The refusal of its
// next reply repeats that. Another process may answer at the address by now, so the notice names the run.
func (n *Node) dismissIfBreached(server string, claim incarnation.Claim, refusal error) {
	breach, isBreach := errors.AsType[*incarnation.Refusal](refusal)
	witness, _ := n.voterOf(server)
	if !isBreach || !witness.Remote() || claim.Void {
		return
	}

	if address, ok := n.addressOf(witness.Member); ok {
		notice := transport.GiveUp{Why: breach.Why, Breach: breach.Breach, Nonce: claim.Nonce}
		_, _ = n.askDirectly(sendTimeout, address, server, notice)
	}
}

// isBreachNotice reports whether a data node has found that this run of a remote witness has lost state.
func (n verifier) isBreachNotice(c transport.Call, m transport.GiveUp) bool {
	return n.isRemote() && c.Role == pki.Data && m.Nonce == n.claim().Nonce
}

// dismissReplaced notifies a remote witness that it was replaced, until it or its successor answers.
func (n *Node) dismissReplaced(ctx context.Context, witness, address string) {
	notice := transport.GiveUp{Why: n.refuseNonVoter(witness).Error()}
	// One that neither server has met has probably never run: init --witness only reserves its place.
	quiet := n.registry.Of(witness).Log == ""

	for began := time.Now(); time.Since(began) < dismissFor; quiet = true {
		r, err := n.group.Call(transport.Direct, witness, address, sendTimeout, notice)
		if r.Server != "" {
			return
		}

		if !quiet {
			n.cfg.Log.Warn("can't notify the old witness that it was replaced: if its host returns, "+
				"run raftwitness leave there, or stop raftwitness if this is its only site", "address", address, "error", err)
		}
		if !timers.Sleep(ctx, dismissEvery) {
			return
		}
	}
}

// actOnGiveUp voids this voter if the notice can be trusted.
func (n verifier) actOnGiveUp(c transport.Call, m transport.GiveUp) {
	switch {
	case m.Breach != "" && n.isBreachNotice(c, m):
		n.setVoid(m.Breach, m.Why, c.From)
	case m.Breach == "" && n.isGivenUp(c):
		n.setVoid(incarnation.Superseded, m.Why, c.From)
	}
}
