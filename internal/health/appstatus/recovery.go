package appstatus

import (
	"slices"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// CheckedEveryMinute explains a missing forecast. It comes from a timer, which needs a working k3s.
const CheckedEveryMinute = "That is checked every minute, if backups of volumes are enabled"

// RecoveryOf returns false unless the application has opted in, and a server that it isn't on has a
// current forecast.
func RecoveryOf(r health.Report, application string, on ...string) (healthcode.Recovery, bool) {
	for _, c := range r {
		if slices.Contains(on, c.Subject) {
			continue
		}
		for _, one := range c.Get(healthcode.Recoveries) {
			if one.Application == application {
				return one, true
			}
		}
	}
	return healthcode.Recovery{}, false
}

// addRecovery corrects the forecast of an application that only its volumes would keep down.
func (a *Application) addRecovery(r health.Report) {
	if a.IfFails != StaysDown {
		return
	}

	switch one, known := RecoveryOf(r, a.Name, a.On...); {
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
		failsAltogether := c.Code == healthcode.VolumeRecoveryUnready && len(c.Get(healthcode.Recoveries)) == 0 &&
			len(c.Details) > 0
		if failsAltogether && !slices.Contains(on, c.Subject) {
			return "no automatic recovery: " + c.Details[0]
		}
	}
	return "the other server hasn't confirmed an automatic recovery yet. " + CheckedEveryMinute
}
