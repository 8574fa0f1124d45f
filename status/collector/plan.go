package collector

import (
	"slices"

	"kineshim/internal/health"
	"kineshim/status/words"
)

// withStepsOf combines a condition's remedy with those of its causes. A step stays a fallback only if it is
// one in each of them.
func withStepsOf(c health.Condition, causes health.Report) health.Condition {
	ownSteps := c.Steps()
	var ofCauses []string
	needed := ownSteps
	for _, cause := range causes {
		ofCauses = health.Union(ofCauses, cause.Remedy)
		needed = health.Union(needed, cause.Steps())
	}

	// A cause from 0.7.0 doesn't mark this step as a fallback.
	if slices.Contains(ofCauses, words.NarrowDown) {
		ofCauses = append(without(ofCauses, words.NarrowDown), words.NarrowDown)
		needed = without(needed, words.NarrowDown)
	}

	if !c.Escalation.IsPlan || c.Waiting {
		c.Remedy = health.Union(ofCauses, c.Remedy)
		c.Fallbacks = without(c.Remedy, needed...)
		return c
	}

	// A cause may have the same last resort.
	lastResort := c.Escalation.LastResort
	c.Remedy = without(health.Union(c.Remedy, ofCauses), lastResort)
	c.Fallbacks = without(c.Remedy, needed...)
	return words.EndPlan(c, slices.Contains(ownSteps, lastResort) || len(c.Steps()) == 0)
}

func without(steps []string, unwanted ...string) (kept []string) {
	for _, step := range steps {
		if !slices.Contains(unwanted, step) {
			kept = append(kept, step)
		}
	}
	return kept
}
