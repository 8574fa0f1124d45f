package alarm

import (
	"strings"
	"testing"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

func TestCompose_DisablingWorkloadsIsNoRecovery(t *testing.T) {
	var outage condition
	outage.Impact = health.ApplicationsDown
	for disabled, want := range map[bool]string{false: "up again", true: "may still be down"} {
		pods := health.Pass(healthcode.PodsPending, "")
		pods.Disabled = disabled
		if got := compose(Workloads, outage, health.Report{pods}).Headline; !strings.Contains(got, want) {
			t.Errorf("disabled: %v; headline: %s", disabled, got)
		}
	}
}
