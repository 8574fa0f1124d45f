package healthcode

import (
	"fmt"

	"kineshim/internal/health"
)

// The remedy of an outage is a plan, in this order:
//
//  1. the safe step, which loses nothing
//  2. the remedies of its causes, such as how to check each unreachable machine
//  3. at most one last resort, with its condition and what it loses
//  4. the emergency page
//
// It may be read on any machine, so each step names the members.

// emergencyPage is the last step of a plan.
const emergencyPage = "for details and other cases, see docs/recover/emergency.md"

// NarrowDown is a step that several causes share. It follows the steps of all of them.
const NarrowDown = "to narrow it down, on a server: sudo shimctl doctor"

// AsPlan makes an outage's remedy the safe step of a plan, which the Collector completes. lastResort is ""
// if none would be accepted, or if none is needed.
func AsPlan(c health.Condition, lastResort string) health.Condition {
	c.Escalation.PlanEnd = health.Union([]string{lastResort, emergencyPage})
	return c
}

// RecoverFromBackup is the last resort if no usable copy of the data is left. lost is its condition.
func RecoverFromBackup(lost string) string {
	return fmt.Sprintf("only if %s, give up the writes since the last backup, if there is one, and create a new "+
		"cluster with kineshim init --from: see docs/recover/restore.md#recover-on-new-machines", lost)
}

// BothLost is the condition of a last resort that gives up two members.
func BothLost(first, second string) string {
	return fmt.Sprintf("%s and %s are both permanently lost", first, second)
}

// WithoutServers adds the plan to the outage of a witness that reaches neither server. Its record may
// be out of date, so it can't promise that one of them is enough.
func WithoutServers(c health.Condition, primary, standby string) health.Condition {
	c = c.Do(fmt.Sprintf("bring back %s and %s, beginning with %[1]s, which was the last primary", primary, standby))
	return AsPlan(c, RecoverFromBackup(BothLost(primary, standby)))
}
