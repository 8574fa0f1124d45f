package raftwitness

import (
	"context"
	"time"

	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/internal/timers"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/transport"
)

// A voter learns that it is void when its own call is refused. A remote witness that is refused gets no
// link, and so makes no call: the data nodes must notify it. Otherwise it could still elect a node that
// knows no better, and would report the site as down.

// A witness is usually replaced because it is unreachable, so its notice is repeated.
const dismissEvery, dismissFor = 30 * time.Second, 7 * 24 * time.Hour

// dismissIfBreached notifies a remote witness whose reply shows that it has lost state. The next attempt
// to open the link repeats that.
func (n *Node) dismissIfBreached(witness record.Member, r transport.Reply) {
	if r.Server != witness.ServerID || r.Claim.Void {
		return
	}

	breach, why := n.registry.Of(witness.ServerID).Judge(r.Claim)
	if breach != "" {
		why = breach.Explain(witness.ServerID, why, witness)
		_, _ = n.send(witness, transport.GiveUp{Why: why, Breach: breach, Nonce: r.Claim.Nonce}) // its reply is refused too
	}
}

// isBreachNotice reports whether a data node has found that this run of a remote witness has lost state.
func (n verifier) isBreachNotice(c transport.Call, m transport.GiveUp) bool {
	return n.isRemote() && c.Role == pki.Data && m.Nonce == n.claim().Nonce
}

// dismissReplaced notifies a remote witness that it was replaced, until it or its successor answers.
func (n *Node) dismissReplaced(ctx context.Context, witness, address string) {
	notice := transport.GiveUp{Why: n.refuseNonVoter(witness).Error()}
	for began, warned := time.Now(), false; time.Since(began) < dismissFor; warned = true {
		r, err := n.group.Call(transport.Direct, witness, address, sendTimeout, notice)
		if r.Server != "" {
			return
		}

		if !warned {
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
