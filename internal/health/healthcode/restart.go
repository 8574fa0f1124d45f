package healthcode

import (
	"time"

	"kineshim/internal/health"
)

const RestartNeeded health.Code = "restart_needed"

var restartChecks = []Check{
	{Code: RestartNeeded, Scope: EachServer, Impact: health.Attention, Alarm: "health", Grace: time.Hour},
}

// WithoutPendingRestarts returns the report for deciding whether a server may be restarted or
// rebooted. That must not wait for a problem which only the restart resolves, or for a part that is
// left out, whose fix comes with an upgrade.
func WithoutPendingRestarts(r health.Report) health.Report {
	return r.Where(func(c health.Condition) bool {
		asksForRestart := c.Code == RestartNeeded || c.Code == WindowMissed || c.Code == PartLeftOut
		return !asksForRestart || !c.Fails()
	})
}
