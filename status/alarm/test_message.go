package alarm

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// Result is the outcome of a test message.
type Result struct {
	// Target is the channel, such as "mail to me@example.org".
	Target string
	// Err is nil if the message was accepted there.
	Err error
}

// ErrNotConfigured means that this member has no alarm channels.
var ErrNotConfigured = errors.New("no alarms are configured here: add one with shimctl notify add, " +
	"on either server; see docs/set-up/alarms.md")

// Try sends a test message over each configured channel, and a heartbeat. The results count as
// deliveries: a success clears the channel's failure.
func (n *Notifier) Try(ctx context.Context) ([]Result, error) {
	all := make([]Result, len(n.targets))
	if n.cfg.Heartbeat != nil {
		all = append(all, Result{Target: heartbeatName})
	}
	if len(all) == 0 {
		return nil, ErrNotConfigured
	}
	var wg sync.WaitGroup
	for i, x := range n.targets {
		wg.Go(func() {
			msg := Message{Kind: Trial, State: stateInfo}
			msg.Headline = fmt.Sprintf("This is a test: alarms from %s reach you.", n.cfg.Self.Name)
			all[i] = Result{Target: x.title, Err: n.send(ctx, x, msg, time.Now())}
		})
	}
	if n.cfg.Heartbeat != nil {
		all[len(n.targets)].Err = n.cfg.Heartbeat.beat(ctx)
	}
	wg.Wait()
	return all, nil
}

// probe sends a test message to a failing target that has no alarm to retry, usually because
// another member delivered it. Only a delivery shows that the channel works again.
func (n *Notifier) probe(ctx context.Context, x *target, now time.Time) {
	n.mu.Lock()
	due, since := x.deliveries.failing() && !now.Before(x.nextProbe), x.deliveries.failure.Since
	n.mu.Unlock()
	if !due {
		return
	}
	msg := Message{Kind: Trial, State: stateInfo}
	msg.Headline = fmt.Sprintf("Alarms from %s reach you again. Delivery had failed since %s.", n.cfg.Self.Name,
		clock(since))
	if err := n.send(ctx, x, msg, now); err != nil {
		n.cfg.Log.Warn("alarm channel is still failing", "by", x.name, "error", err)
		return
	}
	n.cfg.Log.Info("alarm channel works again", "by", x.name)
}
