package healthcode

import (
	"slices"
	"time"

	"kineshim/internal/health"
)

const (
	RestartStopped health.Code = "rolling_restart_stopped"
	WindowMissed   health.Code = "update_window_missed"
	RestartNeeded  health.Code = "restart_needed"

	PackageMissing    health.Code = "package_missing"
	ExtensionOutdated health.Code = "extension_outdated"
	PartLeftOut       health.Code = "part_left_out"
)

// RestartUnit restarts its server when a rolling restart asks for that.
const RestartUnit = "kineshim-restart"

// updateChecks are about the servers' software.
var updateChecks = []Check{
	{Code: RestartNeeded, Scope: EachServer, Impact: health.Attention, Alarm: "health", Grace: time.Hour},
	// These two have a summary even while they pass: the last run, and the window.
	{Code: RestartStopped, Scope: Cluster, Impact: health.Attention, Alarm: "health", Unit: RestartUnit},
	{Code: WindowMissed, Scope: EachServer, Impact: health.Attention, Alarm: "health", Unit: RestartUnit},

	{Code: PackageMissing, Scope: EachServer, Impact: health.Attention, Alarm: "health", Grace: reboot},
	{Code: ExtensionOutdated, Scope: Cluster, Impact: health.Notice},
	{Code: PartLeftOut, Scope: EachServer, Impact: health.Attention, Alarm: "health"},
}

// AwaitsWindow reports whether the next update window will cure a condition, whose alarm can wait.
func AwaitsWindow(r health.Report, c health.Condition) bool {
	window := r.Get(WindowMissed, c.Subject)
	return window.Status == health.OK && slices.Contains(window.Get(Defers), string(c.Code))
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
