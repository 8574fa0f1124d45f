package health

import (
	"slices"
	"testing"
)

func TestReport_WithRestart(t *testing.T) {
	pass, unknown := Pass(RestartNeeded, "a"), Unsure(RestartNeeded, "a", "")
	postgres := Fail(RestartNeeded, "a", "PostgreSQL needs a restart.").Because("postgres")
	k3s := Fail(RestartNeeded, "a", "k3s needs a restart.").Because("k3s")

	for _, c := range []struct {
		report  Report
		clients Condition
		status  Status
		details []string
	}{
		{Report{pass}, pass, OK, nil},
		{Report{pass}, unknown, Unknown, nil},
		{Report{unknown}, pass, Unknown, nil},
		{nil, pass, Unknown, nil},
		{nil, k3s, Failing, []string{"k3s"}},
		{Report{unknown}, k3s, Failing, []string{"k3s"}},
		{Report{postgres}, unknown, Failing, []string{"postgres"}},
		{Report{postgres}, k3s, Failing, []string{"k3s", "postgres"}},
	} {
		merged := c.report.WithRestart(c.clients)
		got := merged.Get(RestartNeeded, "a")
		if len(merged) > 1 || got.Status != c.status || !slices.Equal(got.Details, c.details) {
			t.Errorf("%v.WithRestart(%v) = %v; want one that is %s, with %q", c.report, c.clients, merged, c.status, c.details)
		}
	}
}
