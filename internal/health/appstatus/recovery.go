package appstatus

import (
	"fmt"
	"slices"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// checkedEveryMinute explains a missing forecast. It comes from a timer, which needs a working k3s.
const checkedEveryMinute = "That is checked every minute, if backups of volumes are enabled"

// when completes "is restored automatically".
func when(r healthcode.Recovery) string {
	if r.AfterReboot {
		return "once its server has been silent for 15 minutes after the update window's reboot"
	}
	return "once its server has been silent for five minutes"
}

// recoveryOf returns false unless the application has opted in, and a server that it isn't on has a
// current forecast.
func recoveryOf(r health.Report, application string, on ...string) (healthcode.Recovery, bool) {
	for i := range r {
		if r[i].Code == healthcode.PodsPinned { // it has no forecasts: see AskingForRecovery
			continue
		}
		for _, one := range r[i].Get(healthcode.Recoveries) {
			if one.Application == application && !slices.Contains(on, r[i].Subject) {
				return one, true
			}
		}
	}
	return healthcode.Recovery{}, false
}

// AskingForRecovery marks one of PodsPinned's applications as opted in. The Collector replaces the mark
// with what the forecast says.
func AskingForRecovery(c health.Condition, application string) health.Condition {
	return c.Add(healthcode.Recoveries, healthcode.Recovery{Application: application})
}

// ExplainRecoveries adds to a failing PodsPinned which of its applications return by themselves.
func ExplainRecoveries(r health.Report, c health.Condition) health.Condition {
	const maxExplained = 5

	var lines []string
	recovering := 0
	for _, name := range c.Applications {
		switch one, known := recoveryOf(r, name); {
		case !known && slices.Contains(c.Get(healthcode.Recoveries), healthcode.Recovery{Application: name}):
			lines = append(lines, name+" has asked for automatic recovery, but it isn't known yet whether that "+
				"is possible. "+checkedEveryMinute)
		case !known:
		case one.Obstacle != "":
			lines = slices.Insert(lines, 0, name+" isn't recovered automatically: "+one.Obstacle)
		default:
			lines = append(lines, name+" is restored automatically, "+when(one))
			recovering++
		}
	}

	if len(lines) > maxExplained {
		const shown = maxExplained - 1
		lines = append(lines[:shown], fmt.Sprintf(
			"and %d more that have asked for automatic recovery: see sudo shimctl workloads", len(lines)-shown))
	}

	c = c.With(healthcode.Recoveries, nil) // other members would read the marks as forecasts
	c.Details = health.Union(lines, c.Details)
	if recovering > 0 && recovering == len(c.Applications) {
		return c.Wait("wait for the recovery. If the server returns before it, nothing is lost", "", "")
	}
	return c
}

// addRecovery corrects the forecast of an application that only its volumes would keep down.
func (a *Application) addRecovery(r health.Report) {
	switch one, known := recoveryOf(r, a.Name, a.On...); {
	case a.IfFails != StaysDown:
	case !known && a.OptedIn:
		a.Why = health.Union(a.Why, []string{whyNoForecast(r, a.On)})
	case !known:
	case one.Obstacle == "":
		a.IfFails = Recovers
		if one.Remark != "" {
			a.Why = health.Union(a.Why, []string{"after a recovery: " + one.Remark})
		}
	default:
		a.Why = health.Union(a.Why, []string{"no automatic recovery: " + one.Obstacle})
	}
}

// whyNoForecast is about an application that has opted in, and is on the given machines.
func whyNoForecast(r health.Report, on []string) string {
	for _, c := range r {
		failsAltogether := c.Code == healthcode.VolumeRecoveryUnready && len(c.Get(healthcode.Recoveries)) == 0 && len(c.Details) > 0
		if failsAltogether && !slices.Contains(on, c.Subject) {
			return "no automatic recovery: " + c.Details[0]
		}
	}
	return "the other server hasn't confirmed an automatic recovery yet. " + checkedEveryMinute
}
