package collector

import (
	"slices"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// remedyWith returns the condition's remedy, combined with the steps of its causes.
func remedyWith(c health.Condition, ofCauses []string) []string {
	if i := slices.Index(ofCauses, healthcode.NarrowDown); i >= 0 {
		ofCauses = slices.Concat(ofCauses[:i], ofCauses[i+1:], []string{healthcode.NarrowDown})
	}

	if c.Escalation.PlanEnd == nil || c.Waiting {
		return health.Union(ofCauses, c.Remedy)
	}

	// A cause may have the same last resort.
	belongsAtEnd := func(step string) bool { return slices.Contains(c.Escalation.PlanEnd, step) }
	return append(slices.DeleteFunc(health.Union(c.Remedy, ofCauses), belongsAtEnd), c.Escalation.PlanEnd...)
}
