package alarm

import "kineshim/internal/health"

// noteRepair records a repair that is new, and reports whether there was one. It is recognized by its
// time, so it is sent even if no check saw the damage. If the new copy is damaged again, that waits for
// the next check.
func (a *alarmState) noteRepair(repair health.Condition) bool {
	if !repair.Fails() || !repair.At.After(a.Repaired) || repair.At.Before(a.Began) {
		return false
	}
	a.Repaired = repair.At
	c := a.Conditions[Damage]
	if !c.Open {
		c.From = repair.At
		c.Count++
	}
	*c = condition{From: c.From, Until: repair.At, Count: c.Count + 1, Facts: factsOf(health.Report{repair})}
	return true
}
