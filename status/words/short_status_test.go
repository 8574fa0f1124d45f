package words

import (
	"strings"
	"testing"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
)

// In an outage, the status shows a condition's steps without its details.
func TestSteps_MakeSenseWithoutTheDetails(t *testing.T) {
	standbyIsFull := observed.LowSpace{Shortages: []observed.Shortage{{Server: "node2", Lack: "1 MiB free"}}}

	for want, c := range map[string]health.Condition{
		"the disk of node2": health.Fail(healthcode.DatabasesReadOnly, "node1", standbyIsFull),
		"status --wide":     health.Fail(healthcode.MemberExcluded, "w", observed.WitnessOutOfCluster{Reason: "x"}),
	} {
		if step := SayOne(c).Steps()[0]; !strings.Contains(step, want) {
			t.Errorf("%s has the step %q, which lacks %q", c.Code, step, want)
		}
	}
}
