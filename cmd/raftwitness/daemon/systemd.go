package daemon

import (
	"context"
	"fmt"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/process/service"
	"kineshim/internal/timers"
)

// stopTimeout is how long a clean stop can take. TimeoutStopSec in
// deploy/systemd/raftwitness.service must not be shorter.
const stopTimeout = 10 * time.Second

// statusInterval is the interval of updates of the line in `systemctl status`.
const statusInterval = 2 * time.Second

// showStatus shows the headline of the cluster with the worst impact in `systemctl status`, until ctx is
// canceled.
func (w *witness) showStatus(ctx context.Context) {
	running := w.running()
	for {
		var worst health.Report
		for _, v := range running {
			if r := w.report(v); worst == nil || r.Worst().Rank() > worst.Worst().Rank() {
				worst = r
			}
		}
		w.systemd.Status(votesLine(len(running), len(w.voters)-len(running)) + ". " + worst.Headline())
		if !timers.Sleep(ctx, timers.Align(statusInterval)) {
			return
		}
	}
}

func votesLine(votes, broken int) string {
	line := fmt.Sprintf("votes in %d clusters", votes)
	if votes == 1 {
		line = "votes in 1 cluster"
	}
	if broken > 0 {
		line += fmt.Sprintf("; not in %d others: see the log", broken)
	}
	return line
}

// pingWatchdog pings the systemd watchdog each time that all voters have shown that they are alive,
// until ctx is canceled.
func pingWatchdog(ctx context.Context, systemd *service.Notifier, voters []voter) {
	if systemd.HeartbeatInterval() == 0 {
		return
	}
	t := time.NewTicker(systemd.HeartbeatInterval())
	defer t.Stop()
	for {
		for _, v := range voters {
			if v.node.CheckLiveness(ctx) != nil {
				return // ctx is canceled
			}
		}
		systemd.Heartbeat()
		select {
		case <-t.C:
		case <-ctx.Done():
			return
		}
	}
}
