package healthcode

import (
	"slices"
	"time"

	"kineshim/internal/health"
)

const RestartNeeded health.Code = "restart_needed"

var restartChecks = []Check{
	{Code: RestartNeeded, Scope: EachServer, Impact: health.Attention, Alarm: "health", Grace: time.Hour},
}

// Restart returns the result of RestartNeeded for the server self.
func Restart(self string, reasons []string) health.Condition {
	c := health.Fail(RestartNeeded, self, nil).Say("PostgreSQL on %s needs a restart.", self)
	for _, reason := range reasons {
		c = c.Because("PostgreSQL on " + self + " must restart to " + reason)
	}
	return c.Do("on either server: sudo shimctl maintenance restart",
		"if another problem prevents that, on the standby and then on the primary: "+
			"sudo shimctl wait && sudo systemctl restart kineshim").PassIfEmpty()
}

// WithRestart adds the result of RestartNeeded for a server's etcd clients to the one for its PostgreSQL, which
// the report may lack. It passes only if both do.
func WithRestart(r health.Report, clients health.Condition) health.Report {
	i := slices.IndexFunc(r, func(c health.Condition) bool { return c.Code == RestartNeeded })
	switch {
	case clients.Status == health.OK:
		return r
	case i < 0:
		return append(slices.Clone(r), clients)
	}

	merged := slices.Clone(r)
	if !r[i].Fails() {
		merged[i] = clients
	} else if clients.Fails() {
		merged[i] = clients.Because(r[i].Details...).Do(r[i].Remedy...)
	}
	return merged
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
