package alarm

import (
	"cmp"
	"context"
	"slices"
	"time"

	"kineshim/internal/health"
)

// adoptAfter is how long a recovery must have lasted before a member closes another one's alarm. Each member
// with higher priority gets that long too.
const adoptAfter = 30 * time.Second

// announce records that the target has an open alarm. It requires mu.
func (n *Notifier) announce(x *target, k Kind, c condition, now time.Time) {
	a := announcement{Kind: k, Sender: n.cfg.Self.Name, Channel: x.id, At: now.UTC(),
		From: c.From, Headline: line(c.Facts.Headline), Codes: c.Facts.Codes, Impact: c.Impact, Fired: c.Fired}
	n.journal.update(func(e *entries) {
		if i := e.Announced.index(a); i >= 0 && !a.At.After(e.Announced[i].At) {
			a.At = e.Announced[i].At.Add(time.Millisecond)
		}
		e.Announced = e.Announced.merge(a)
	})
	n.state.Targets[x.name][k].Announced = a.At
}

// targetFor returns the announcement's channel, or the first one if this member doesn't have that.
func (n *Notifier) targetFor(a announcement) *target {
	return n.targets[max(0, slices.IndexFunc(n.targets, func(x *target) bool { return x.id == a.Channel }))]
}

// awaiting returns the announcements that a closing message to the target closes. Another member's may be about
// a different problem of that kind.
func (n *Notifier) awaiting(x *target, k Kind, member string, v View) announcements {
	return slices.DeleteFunc(slices.Clone(n.journal.read().Announced), func(a announcement) bool {
		return !a.awaits(k, member) || n.targetFor(a) != x || a.Sender != member && !a.isOver(v)
	})
}

func (n *Notifier) markClosed(x *target, closed announcements) {
	for i, a := range closed {
		closed[i].Closed = true
		closed[i].Received = a.Channel == x.id
	}
	n.journal.update(func(e *entries) { e.Announced = e.Announced.merge(closed...) })
}

// reconcile brings the state in line with what the other members have sent. It requires mu.
func (n *Notifier) reconcile(now time.Time) {
	all := n.journal.read().Announced
	for _, k := range kinds {
		c := n.state.Conditions[k]
		for _, x := range n.targets {
			sent := n.state.Targets[x.name][k]
			switch i := all.index(announcement{Kind: k, Sender: n.cfg.Self.Name, Channel: x.id}); {
			case !sent.Open:
			case i < 0 || !all[i].At.Equal(sent.Announced): // an older release sent it, or a write failed
				n.announce(x, k, *c, cmp.Or(sent.Announced, now))
			case all[i].Received:
				sent.Open, sent.Until = false, sent.From
				sent.Count++
			}
		}
		if c.failing && !slices.ContainsFunc(all, func(a announcement) bool { return a.awaits(k, n.cfg.Self.Name) }) {
			c.Skipped = false // it was closed, but it is still a problem, or again
		}
	}
}

// orphans returns the announcements that this member should close now, because their senders can't. It
// requires mu.
func (n *Notifier) orphans(v View, now time.Time) (due announcements) {
	recovered := map[[3]string]time.Time{}
	for _, a := range n.journal.read().Announced {
		if a.Closed || !n.hasRecovered(a, v) {
			continue
		}
		since, ok := n.recovered[a.key()]
		if !ok {
			since = now
		}
		recovered[a.key()] = since
		delay, senderCan := adoptAfter, false
		for _, o := range v.Others {
			if o.IsActive() && o.Answer.Able {
				senderCan = senderCan || o.Name == a.Sender
				if comesBefore(o.Member, n.cfg.Self) {
					delay += adoptAfter
				}
			}
		}
		if !senderCan && now.Sub(since) >= delay && !now.Before(n.targetFor(a).retryAt) {
			due = append(due, a)
		}
	}
	n.recovered = recovered
	return due
}

// hasRecovered reports whether the problem is observed to be over, and no message of this member's own
// will say so.
func (n *Notifier) hasRecovered(a announcement, v View) bool {
	k := a.Kind
	if a.awaits(k, n.cfg.Self.Name) &&
		(n.state.Conditions[k].Open || n.state.firingAgain(k) || n.state.Targets[n.targetFor(a).name][k].Open) {
		return false
	}
	return a.isOver(v) && !v.contradictsRecovery(k)
}

func (a announcement) isOver(v View) bool {
	c := a.condition()
	conditions := v.conditions(a.Kind, a.Sender)
	return len(conditions) > 0 && !slices.ContainsFunc(conditions, func(x health.Condition) bool {
		aboutLostSender := a.Fired == nil && x.Subject == a.Sender && x.ImpliedBy != "" && a.Kind.isShared()
		return c.awaits(x) && !aboutLostSender
	})
}

// closeOrphan sends the closing message for another member's alarm, unless the previous one covered it.
func (n *Notifier) closeOrphan(ctx context.Context, x *target, a announcement, v View, now time.Time) error {
	closed := n.awaiting(x, a.Kind, a.Sender, v)
	if closed.index(a) < 0 {
		return nil
	}
	c := a.condition()
	c.Until = now
	msg := compose(a.Kind, c, v.Report)
	if !a.Kind.isShared() {
		msg.Headline = a.Sender + ": " + msg.Headline
	}
	n.addHistory(&msg, a.Kind, a.Sender, v, now)
	if err := n.deliver(ctx, x, msg, now); err != nil {
		return err
	}
	n.markClosed(x, closed)
	return nil
}

// addHistory tells what has happened, in a message about the end of a member's alarm.
func (n *Notifier) addHistory(msg *Message, k Kind, member string, v View, now time.Time) {
	if faults := n.journal.read().Faults; k == siteUnreachable {
		msg.addSiteHistory(faults, v, now)
	} else {
		msg.addStory(faults, member, v.Record, now)
	}
}
