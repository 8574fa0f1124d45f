package health

import (
	"fmt"
	"slices"
	"time"
)

// Say sets the summary.
func (c Condition) Say(format string, args ...any) Condition {
	c.Summary, c.Effect = fmt.Sprintf(format, args...), ""
	return c
}

// Because adds details, except for empty ones.
func (c Condition) Because(details ...string) Condition {
	c.Details = Union(c.Details, details)
	return c
}

// Do adds steps for an operator.
func (c Condition) Do(steps ...string) Condition {
	c.Remedy = Union(c.Remedy, steps)
	return c
}

// OrElse adds steps that matter only if the earlier ones don't help. A short status leaves them out, so a
// destructive step and its precondition must either both be fallbacks, or neither.
func (c Condition) OrElse(steps ...string) Condition {
	c.Fallbacks = Union(c.Fallbacks, steps)
	return c.Do(steps...)
}

// Steps returns the remedy without its fallbacks.
func (c Condition) Steps() []string {
	return slices.DeleteFunc(slices.Clone(c.Remedy), func(step string) bool { return slices.Contains(c.Fallbacks, step) })
}

// Wait advises waiting. If that takes too long, ifStuck replaces the advice. Work whose progress keeps
// changing gets more time.
func (c Condition) Wait(advice, ifStuck, progress string) Condition {
	c.Remedy, c.Fallbacks = []string{advice}, nil
	c.Waiting = true
	c.Escalation.IfStuck, c.Escalation.Progress = ifStuck, progress
	return c
}

// IfLasting adds a fallback that would be a false alarm during a restart. It appears once the check has
// returned it for that long without a break.
func (c Condition) IfLasting(after time.Duration, step string) Condition {
	c.Escalation.LateAfter, c.Escalation.LateStep = after, step
	return c
}

// Union returns the distinct lines that aren't empty, in order.
func Union(lists ...[]string) (all []string) {
	seen := map[string]bool{"": true}
	for _, list := range lists {
		for _, line := range list {
			if !seen[line] {
				seen[line], all = true, append(all, line)
			}
		}
	}
	return all
}
