package monitoring

import (
	"context"
	"sync/atomic"
	"time"

	"kineshim/internal/process/service"
	"kineshim/internal/timers"
	"kineshim/status/words"
)

const (
	// statusInterval is the interval of updates of the line in `systemctl status`.
	statusInterval = time.Second
)

// Liveness pings the systemd watchdog from the agent's loop, as long as Raft's loop is alive, too.
// Without Raft, a node can neither record anything nor hand over its role.
type Liveness struct {
	systemd *service.Notifier
	// raftSeen is when Raft's loop was last known to be alive.
	raftSeen atomic.Pointer[time.Time]
}

// NewLiveness starts out assuming that Raft is alive.
func NewLiveness(systemd *service.Notifier) *Liveness {
	l := &Liveness{systemd: systemd}
	l.raftAlive()
	return l
}

func (l *Liveness) raftAlive() {
	now := time.Now()
	l.raftSeen.Store(&now)
}

// AgentAlive is called on each iteration of the agent's loop.
func (l *Liveness) AgentAlive() {
	if time.Since(*l.raftSeen.Load()) <= 2*l.systemd.HeartbeatInterval() {
		l.systemd.Heartbeat()
	}
}

// WatchRaft checks Raft's loop at the watchdog's interval, until ctx is canceled.
func (l *Liveness) WatchRaft(ctx context.Context, turns func(context.Context) error) error {
	if l.systemd.HeartbeatInterval() == 0 {
		<-ctx.Done()
		return nil
	}
	t := time.NewTicker(l.systemd.HeartbeatInterval())
	defer t.Stop()
	for turns(ctx) == nil {
		l.raftAlive()
		select {
		case <-t.C:
		case <-ctx.Done():
			return nil
		}
	}
	return nil
}

// ReportStatus shows the report's headline in `systemctl status`, or what delays a stop.
func (n *Node) ReportStatus(ctx context.Context, systemd *service.Notifier) error {
	t := timers.NewTicker(statusInterval)
	defer t.Stop()
	for {
		if why := n.Agent.State().Requests.StopDelayedBy; why != "" {
			systemd.Status("still serving, and waiting for the standby before stopping: " + why)
		} else {
			systemd.Status(words.Headline(n.Alarms.Health.Recent(n.Report)))
		}
		select {
		case <-t.C:
		case <-ctx.Done():
			systemd.Status("stopping")
			return nil
		}
	}
}
