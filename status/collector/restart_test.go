package collector

import (
	"slices"
	"testing"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/status/words"
)

func TestWithRestart_PassesOnlyIfBothDo(t *testing.T) {
	pass, unknown := health.Pass(healthcode.RestartNeeded, "a"), health.Unsure(healthcode.RestartNeeded, "a", nil)
	postgres := health.Fail(healthcode.RestartNeeded, "a", observed.PostgresRestart{Reasons: []string{"load it"}})
	k3s := health.Fail(healthcode.RestartNeeded, "a", nil).Say("k3s needs a restart.").Because("k3s")
	const reason = "PostgreSQL on a must restart to load it"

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
		{health.Report{postgres}, unknown, health.Failing, []string{reason}},
		{health.Report{postgres}, k3s, health.Failing, []string{"k3s", reason}},
	} {
		merged := WithRestart(c.report, c.clients)
		got := words.SayOne(merged.Get(healthcode.RestartNeeded, "a"))
		if len(merged) > 1 || got.Status != c.status || !slices.Equal(got.Details, c.details) {
			t.Errorf("WithRestart(%v, %v) = %v; want one that is %s, with %q",
				c.report, c.clients, merged, c.status, c.details)
		}
	}
}
