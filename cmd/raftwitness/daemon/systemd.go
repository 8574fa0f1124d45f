package daemon

import (
	"context"
	"fmt"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/timers"
	"kineshim/status/words"
)

// stopTimeout is how long a clean stop can take. TimeoutStopSec in
// deploy/systemd/raftwitness.service must not be shorter.
const stopTimeout = 10 * time.Second

// statusInterval is the interval of updates of the line in `systemctl status`.
const statusInterval = 2 * time.Second

// showStatus shows the headline of the cluster with the worst impact in `systemctl status`, until ctx is
// canceled.
func (w *witness) showStatus(ctx context.Context) {
	for {
		running := w.running()
		var worst health.Report
		for _, v := range running {
			if r := w.report(v); worst == nil || r.Worst().Rank() > worst.Worst().Rank() {
				worst = r
			}
		}
		w.systemd.Status(votesLine(len(running), len(w.all())-len(running)) + ". " + words.Headline(worst))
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
func (w *witness) pingWatchdog(ctx context.Context) {
	if w.systemd.HeartbeatInterval() == 0 {
		return
	}
	t := time.NewTicker(w.systemd.HeartbeatInterval())
	defer t.Stop()
	for {
		for _, v := range w.running() {
			v.awaitLiveness(ctx)
		}
		if ctx.Err() != nil {
			return
		}

		w.systemd.Heartbeat()
		select {
		case <-t.C:
		case <-ctx.Done():
			return
		}
	}
}

// awaitLiveness returns once the voter has shown that it is alive, it has stopped, or ctx is canceled.
func (v *voter) awaitLiveness(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(v.voting, cancel)()

	_ = v.node.CheckLiveness(ctx) // its only error is the context's
}
