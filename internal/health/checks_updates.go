package health

import "slices"

const (
	RestartStopped Code = "rolling_restart_stopped"
	WindowMissed   Code = "update_window_missed"
)

// RestartUnit restarts its server when a rolling restart asks for that.
const RestartUnit = "kineshim-restart"

// updateChecks have a summary even while they pass: the last run, and the window.
var updateChecks = []Check{
	{Code: RestartStopped, Scope: Cluster, Impact: Attention, Alarm: "health", Unit: RestartUnit,
		Meaning: "A rolling restart has stopped at a problem. The update window starts no other one.",
		Remedy:  "Fix the problem, and [run it again or cancel it](../operate/updates.md#if-it-stops)."},
	{Code: WindowMissed, Scope: EachServer, Impact: Attention, Alarm: "health", Unit: RestartUnit,
		Meaning: "The [update window](../operate/updates.md#unattended) has passed, and a server still needs a restart.",
		Remedy:  "Fix what has prevented it. Then follow the `do:` line, or wait for the next window."},
}

// AwaitsWindow reports whether the next update window will cure a condition, whose alarm can wait.
func (r Report) AwaitsWindow(c Condition) bool {
	window := r.Get(WindowMissed, c.Subject)
	return window.Status == OK && slices.Contains(window.Defers, string(c.Code))
}
