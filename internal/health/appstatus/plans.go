package appstatus

import (
	"cmp"
	"slices"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// Plans returns the plans of all applications that are down. Those that return by themselves come first,
// and those with steps last.
func Plans(r health.Report) (all []healthcode.Plan) {
	for _, c := range r.Where(HasPlan) {
		plans := c.Get(healthcode.Plans)
		if len(plans) == 0 {
			fate := cmp.Or(c.Get(healthcode.Fate), string(AppDown)) // 0.7.0 sends none
			plans = append(plans, healthcode.Plan{
				Applications: c.Applications, Fate: fate, Waiting: c.Waiting, Do: c.Steps(), Fallbacks: c.Fallbacks,
			})
		}
		for _, p := range plans {
			all = addOrMerge(all, p)
		}
	}

	slices.SortStableFunc(all, func(a, b healthcode.Plan) int { return rank(a) - rank(b) })
	return all
}

// addOrMerge groups the applications of several conditions that have the same fate.
func addOrMerge(all []healthcode.Plan, p healthcode.Plan) []healthcode.Plan {
	i := slices.IndexFunc(all, func(other healthcode.Plan) bool { return other.Fate == p.Fate })
	if i < 0 {
		return append(all, p)
	}

	same := &all[i]
	same.Applications = health.Union(same.Applications, p.Applications)
	same.Do = health.Union(same.Do, p.Do)
	same.Fallbacks = health.Union(same.Fallbacks, p.Fallbacks)
	same.Waiting = same.Waiting && p.Waiting
	if same.Alone == nil { // only PodsPinned has any
		same.Alone = p.Alone
	}
	return all
}

func rank(p healthcode.Plan) int {
	switch {
	case p.Waiting:
		return 0
	case len(p.Do) == 0:
		return 1
	}
	return 2
}

// HasPlan reports whether Plans has the condition's steps.
func HasPlan(c health.Condition) bool { return c.Fails() && len(c.Applications) > 0 }

// addPlan completes the row of an application that is down.
func (a *Application) addPlan(plans []healthcode.Plan, forecasts Forecasts) {
	for _, p := range plans {
		if slices.Contains(p.Applications, a.Name) {
			a.Plan, a.Do = p.Fate, p.Alone[a.Name]
		}
	}
	if recovery, _ := forecasts.Of(a.Name); recovery.Obstacle != "" {
		a.Why = []string{"no automatic recovery: " + recovery.Obstacle}
	}
}
