package statuspage

import (
	"slices"

	"kineshim/internal/health"
	"kineshim/status/overview"
	"kineshim/status/words"
)

// Explanation is what shimctl explain says about a code that fails, or has no result.
type Explanation struct {
	Code health.Code `json:"code"`
	// Explanation is empty for a code of a later release.
	words.Explanation
}

// explain prepares a cluster for a browser: it adds the explanations, and turns the manual's pages into
// their paths on this machine. Show must be called before.
func (c *Cluster) explain(manual health.Manual) {
	for _, condition := range c.Conditions {
		explained := slices.ContainsFunc(c.Explanations, func(e Explanation) bool { return e.Code == condition.Code })
		if explained || !(condition.Fails() || condition.IsDoubtful()) {
			continue
		}

		e, _ := words.Explain(manual, condition.Code)
		c.Explanations = append(c.Explanations, Explanation{Code: condition.Code, Explanation: e})
	}

	for _, causes := range [][]overview.Cause{c.Overview.Causes, c.Overview.Notices} {
		for i := range causes {
			cause := &causes[i]
			cause.Summary = manual.Locate(cause.Summary)
			cause.Do = locate(manual, cause.Do)
			cause.Fallbacks = locate(manual, cause.Fallbacks)
			cause.Consequences = locate(manual, cause.Consequences)
			cause.Details = locate(manual, cause.Details)
		}
	}
	for i := range c.Overview.Plans {
		plan := &c.Overview.Plans[i]
		plan.Do = locate(manual, plan.Do)
		plan.Fallbacks = locate(manual, plan.Fallbacks)
	}
}

// locate returns a copy, because the lines may belong to a report.
func locate(manual health.Manual, lines []string) (located []string) {
	for _, line := range lines {
		located = append(located, manual.Locate(line))
	}
	return located
}
