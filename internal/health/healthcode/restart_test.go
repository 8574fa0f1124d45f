package healthcode

import (
	"slices"
	"testing"

	"kineshim/internal/health"
)

func TestReport_WithRestart(t *testing.T) {
	pass, unknown := health.Pass(RestartNeeded, "a"), health.Unsure(RestartNeeded, "a", nil)
	postgres := health.Fail(RestartNeeded, "a", nil).Say("PostgreSQL needs a restart.").Because("postgres")
	k3s := health.Fail(RestartNeeded, "a", nil).Say("k3s needs a restart.").Because("k3s")

	for _, c := range []struct {
		report  health.Report
		clients health.Condition
		status  health.Status
		details []string
	}{
		{health.Report{pass}, pass, health.OK, nil},
		{health.Report{pass}, unknown, health.Unknown, nil},
		{health.Report{unknown}, pass, health.Unknown, nil},
		{nil, pass, health.Unknown, nil},
		{nil, k3s, health.Failing, []string{"k3s"}},
		{health.Report{unknown}, k3s, health.Failing, []string{"k3s"}},
		{health.Report{postgres}, unknown, health.Failing, []string{"postgres"}},
		{health.Report{postgres}, k3s, health.Failing, []string{"k3s", "postgres"}},
	} {
		merged := WithRestart(c.report, c.clients)
		got := merged.Get(RestartNeeded, "a")
		if len(merged) > 1 || got.Status != c.status || !slices.Equal(got.Details, c.details) {
			t.Errorf("WithRestart(%v, %v) = %v; want one that is %s, with %q", c.report, c.clients, merged, c.status, c.details)
		}
	}
}
