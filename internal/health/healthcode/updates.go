package healthcode

import (
	"slices"

	"kineshim/internal/health"
)

const (
	RestartStopped health.Code = "rolling_restart_stopped"
	WindowMissed   health.Code = "update_window_missed"
)

// RestartUnit restarts its server when a rolling restart asks for that.
const RestartUnit = "kineshim-restart"

// updateChecks have a summary even while they pass: the last run, and the window.
var updateChecks = []Check{
	{Code: RestartStopped, Scope: Cluster, Impact: health.Attention, Alarm: "health", Unit: RestartUnit},
	{Code: WindowMissed, Scope: EachServer, Impact: health.Attention, Alarm: "health", Unit: RestartUnit},
}

// AwaitsWindow reports whether the next update window will cure a condition, whose alarm can wait.
func AwaitsWindow(r health.Report, c health.Condition) bool {
	window := r.Get(WindowMissed, c.Subject)
	return window.Status == health.OK && slices.Contains(window.Get(Defers), string(c.Code))
}
