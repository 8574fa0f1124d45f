package health

import "time"

const RestartNeeded Code = "restart_needed"

var restartChecks = []Check{
	{Code: RestartNeeded, Scope: EachServer, Impact: Attention, Alarm: "health", Grace: time.Hour,
		Meaning: "An update has replaced PostgreSQL's files, " +
			"or the databases need more connections or a preloaded library.",
		Remedy: "[Restart kineshim](../operate/maintenance.md#restart-kineshim) on the standby, then on the primary."},
}

// Restart returns the result of RestartNeeded for the server self.
func Restart(self, other string, primary bool, reasons []string) Condition {
	c := Fail(RestartNeeded, self, "PostgreSQL on %s needs a restart.", self)
	for _, reason := range reasons {
		c = c.Because("PostgreSQL on " + self + " must restart to " + reason)
	}
	first := func(standby string) string {
		return "first, on the standby " + standby + ", unless that is done: sudo systemctl restart kineshim"
	}
	if !primary {
		return c.Do(first(self)).PassIfEmpty()
	}
	return c.Do(first(other), "then, on "+self+": sudo shimctl wait && sudo systemctl restart kineshim").PassIfEmpty()
}

// WithoutPendingRestarts returns the report for deciding whether a server may be restarted or
// rebooted. That must not wait for a problem which only the restart resolves.
func (r Report) WithoutPendingRestarts() Report {
	return r.Where(func(c Condition) bool { return c.Code != RestartNeeded || !c.Fails() })
}
