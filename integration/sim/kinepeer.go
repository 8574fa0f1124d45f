package sim

import (
	"cmp"
	"time"

	"kineshim/failover/decide"
)

const (
	exchangeEvery   = 100 * ms
	exchangeTimeout = 400 * ms
)

// report is what a data node tells the other one about itself.
type report struct {
	decide.Peer       // without the times, which the receiver adds
	instance, rebuilt string
}

// peer is what the other node has reported.
type peer struct {
	last          *report // nil: nothing yet
	latest        uint64  // epoch
	at, askedAt   time.Duration
	refused       bool
	notReadySince time.Duration
	poking        bool
}

func (k *kine) peerInput() decide.Peer {
	p, now := &k.peer, k.now()
	if p.last == nil {
		return decide.Peer{Age: decide.Never, Silent: now - k.started, Refused: p.refused}
	}
	in := p.last.Peer
	in.Age, in.Silent, in.Refused = now-p.at, now-p.at, p.refused
	in.SinceLeader = k.leaderSince != 0 && p.askedAt > k.leaderSince
	in.NotReadyFor = since(now, p.notReadySince)
	return in
}

// reported are the roles that the other node is told during an action.
var reported = map[decide.Action]decide.Role{
	decide.InitDB: decide.Stopped, decide.Start: decide.Stopped, decide.Stop: decide.Stopped,
	decide.Clone: decide.Broken, decide.Rewind: decide.Broken, decide.Promote: decide.Standby,
}

func (k *kine) report() *report {
	in := k.input()
	l := &in.Local
	s := &report{instance: k.instance, rebuilt: k.rebuilt, Peer: decide.Peer{
		Epoch: in.Record.Epoch, Role: l.Role, Timeline: l.Timeline, SystemID: l.SystemID, LSN: l.LSN, ReplayLSN: l.LSN,
		DataComplete: l.Role != decide.Absent && l.Role != decide.Broken, Streaming: l.Streaming,
		GateOpen: k.enters() || in.Request.SwitchTo != "" && l.Engine && k.holds(), Relief: k.plan.Relief != "", Leaving: k.request.leaving,
	}}
	if j := k.runners[0].job; j != nil {
		s.Role = cmp.Or(reported[j.step.Action], s.Role)
	}
	return s
}

// exchange tells the other node at once how this one is.
func (k *kine) exchange() {
	if !k.peer.poking {
		k.peer.poking = true
		k.p.after(ms/2, func() {
			k.peer.poking = false
			k.exchangeOnce()
		})
	}
}

// exchangeOnce asks the other node how it is and tells how this one is.
func (k *kine) exchangeOnce() {
	w, o, asked := k.w, k.w.kines[k.other], k.now()
	if o.m.on && !o.m.suspended && !o.p.up && w.both(k.id, k.other) {
		k.p.after(ms, func() {
			if !k.peer.refused && !o.p.up {
				k.peer.refused = true
				k.wake()
			}
		})
		return
	}
	mine := k.report()
	w.deliver(k.id, o.p, 0, func() {
		o.receive(mine, 0)
		theirs := o.report()
		w.deliver(k.other, k.p, 0, func() {
			if k.now()-asked <= exchangeTimeout {
				k.receive(theirs, asked)
			}
		})
	})
}

// receive takes in the other node's report. asked is when it was asked for; 0 if it came by itself.
func (k *kine) receive(s *report, asked time.Duration) {
	now, p := k.now(), &k.peer
	p.latest = max(p.latest, s.Epoch)
	if !k.w.mutant("later-epoch-ignored") {
		k.gate.Learn(s.Epoch)
	}
	old := *cmp.Or(p.last, &report{})
	p.last, p.at, p.refused, p.askedAt = s, now, false, max(p.askedAt, asked)
	switch {
	case s.Role == decide.Standby || s.Role == decide.Primary:
		p.notReadySince = 0
	case p.notReadySince == 0 || old.instance != s.instance:
		p.notReadySince = now
	}
	if g := k.grant; s.instance != g.instance || s.rebuilt == g.nonce || asked > g.at && s.Role == decide.Standby {
		k.grant = grant{}
	}
	old.LSN, old.ReplayLSN = s.LSN, s.ReplayLSN
	if old != *s || k.leaderSince != 0 && asked-k.leaderSince < exchangeEvery {
		k.wake()
	}
}
