package health

import (
	"fmt"
	"slices"
)

// checkedEveryMinute explains a missing forecast. It comes from a timer, which needs a working k3s.
const checkedEveryMinute = "That is checked every minute, if backups of volumes are enabled"

// Recovery says whether a server would restore an application by itself, if the other one were lost.
type Recovery struct {
	// Application is namespace/name.
	Application string `json:"application"`
	// Obstacle is why it wouldn't; "": it would.
	Obstacle string `json:"obstacle,omitempty"`
	// AfterReboot means that the update window has rebooted its server, which gets longer to return.
	AfterReboot bool `json:"afterReboot,omitempty"`
	// Remark says how the recovered application would be incomplete or inconsistent. It prevents nothing.
	Remark string `json:"remark,omitempty"`
}

// when completes "is restored automatically".
func (r Recovery) when() string {
	if r.AfterReboot {
		return "once its server has been silent for 15 minutes after the update window's reboot"
	}
	return "once its server has been silent for five minutes"
}

// recoveryOf returns false unless the application has opted in, and a server that it isn't on has a
// current forecast.
func (r Report) recoveryOf(application string, on ...string) (Recovery, bool) {
	for i := range r {
		if r[i].Code == PodsPinned { // it has no forecasts: see AskingForRecovery
			continue
		}
		for _, one := range r[i].Recoveries {
			if one.Application == application && !slices.Contains(on, r[i].Subject) {
				return one, true
			}
		}
	}
	return Recovery{}, false
}

// AskingForRecovery marks one of PodsPinned's applications as opted in. The Collector replaces the mark
// with what the forecast says.
func (c Condition) AskingForRecovery(application string) Condition {
	c.Recoveries = append(slices.Clip(c.Recoveries), Recovery{Application: application})
	return c
}

// explainRecoveries adds to a failing PodsPinned which of its applications return by themselves.
func (r Report) explainRecoveries(c Condition) Condition {
	const maxExplained = 5

	var lines []string
	recovering := 0
	for _, name := range c.Applications {
		switch one, known := r.recoveryOf(name); {
		case !known && slices.Contains(c.Recoveries, Recovery{Application: name}):
			lines = append(lines, name+" has asked for automatic recovery, but it isn't known yet whether that "+
				"is possible. "+checkedEveryMinute)
		case !known:
		case one.Obstacle != "":
			lines = slices.Insert(lines, 0, name+" isn't recovered automatically: "+one.Obstacle)
		default:
			lines = append(lines, name+" is restored automatically, "+one.when())
			recovering++
		}
	}

	if len(lines) > maxExplained {
		const shown = maxExplained - 1
		lines = append(lines[:shown], fmt.Sprintf(
			"and %d more that have asked for automatic recovery: see sudo shimctl workloads", len(lines)-shown))
	}

	c.Recoveries = nil // other members would read the marks as forecasts
	c.Details = union(lines, c.Details)
	if recovering > 0 && recovering == len(c.Applications) {
		return c.Wait("wait for the recovery. If the server returns before it, nothing is lost", "", "")
	}
	return c
}

// addRecovery corrects the forecast of an application that only its volumes would keep down.
func (a *Application) addRecovery(r Report) {
	switch one, known := r.recoveryOf(a.Name, a.On...); {
	case a.IfFails != StaysDown:
	case !known && a.OptedIn:
		a.Why = union(a.Why, []string{r.whyNoForecast(a.On)})
	case !known:
	case one.Obstacle == "":
		a.IfFails = Recovers
		if one.Remark != "" {
			a.Why = union(a.Why, []string{"after a recovery: " + one.Remark})
		}
	default:
		a.Why = union(a.Why, []string{"no automatic recovery: " + one.Obstacle})
	}
}

// whyNoForecast is about an application that has opted in, and is on the given machines.
func (r Report) whyNoForecast(on []string) string {
	for _, c := range r {
		failsAltogether := c.Code == VolumeRecoveryUnready && len(c.Recoveries) == 0 && len(c.Details) > 0
		if failsAltogether && !slices.Contains(on, c.Subject) {
			return "no automatic recovery: " + c.Details[0]
		}
	}
	return "the other server hasn't confirmed an automatic recovery yet. " + checkedEveryMinute
}
