package appstatus

import (
	"slices"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// CheckedEveryMinute explains a missing forecast. It comes from a timer, which needs a working k3s.
const CheckedEveryMinute = "That is checked every minute, if backups of volumes are enabled"

// Forecasts has what the servers say about each application's recovery, in the report's order.
type Forecasts map[string][]forecast

type forecast struct {
	healthcode.Recovery
	server string
}

// ForecastsIn decodes a report's forecasts once, for all applications.
func ForecastsIn(r health.Report) Forecasts {
	all := Forecasts{}
	for _, c := range r {
		for _, one := range c.Get(healthcode.Recoveries) {
			all[one.Application] = append(all[one.Application], forecast{one, c.Subject})
		}
	}
	return all
}

// Of returns false unless the application has opted in, and a server that it isn't on has a current forecast.
func (f Forecasts) Of(application string, on ...string) (healthcode.Recovery, bool) {
	for _, one := range f[application] {
		if !slices.Contains(on, one.server) {
			return one.Recovery, true
		}
	}
	return healthcode.Recovery{}, false
}

// addRecovery corrects the forecast of an application that only its volumes would keep down.
func (a *Application) addRecovery(r health.Report, forecasts Forecasts) {
	if a.IfFails != StaysDown {
		return
	}

	one, known := forecasts.Of(a.Name, a.On...)
	switch {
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
		failsAltogether := c.Code == healthcode.VolumeRecoveryUnready && len(c.Details) > 0 &&
			len(c.Get(healthcode.Recoveries)) == 0
		if failsAltogether && !slices.Contains(on, c.Subject) {
			return "no automatic recovery: " + c.Details[0]
		}
	}
	return "the other server hasn't confirmed an automatic recovery yet. " + CheckedEveryMinute
}
