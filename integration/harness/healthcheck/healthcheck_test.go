package healthcheck

import (
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/status/alarm"
)

func TestChecker_FindsLastingContradictions(t *testing.T) {
	fine := health.Report{{Observer: "a", Status: health.OK}, {Observer: "w", Status: health.OK}}
	unarmed := append(health.Report{{Code: health.FailoverNotArmed, Status: health.Failing, Impact: health.NotArmed}},
		fine...)
	type reports = map[string]health.Report
	pods := []alarm.Kind{alarm.Workloads}
	for name, c := range map[string]struct {
		sample   Sample
		resolved alarm.Kind
		lasts    time.Duration
		want     string
	}{
		"disagreement":       {Sample{Reports: reports{"a": unarmed, "w": fine}}, "", Stable, "a and w disagree"},
		"a short one":        {Sample{Reports: reports{"a": unarmed, "w": fine}}, "", Stable - time.Second, ""},
		"not connected":      {Sample{Reports: reports{"a": unarmed[:2], "w": fine}}, "", Stable, ""},
		"unexplained client": {Sample{Reports: reports{"a": fine}, Failing: pods}, "", Stable, "no condition does"},
		"false resolution":   {Sample{Reports: reports{"a": unarmed}, Failing: pods}, alarm.Workloads, Stable, "although"},
		"another resolution": {Sample{Reports: reports{"a": unarmed}, Failing: pods}, alarm.Disk, Stable, ""},
		"armed without b":    {Sample{Silent: []string{"b"}}, alarm.NotArmed, Stable, "b doesn't answer"},
	} {
		var checker Checker
		for at := time.Duration(0); at <= c.lasts; at += time.Second {
			s := c.sample
			if s.At = time.Unix(1, 0).Add(at); at == around {
				s.Messages = []alarm.Message{{Kind: c.resolved, State: "well"}}
			}
			checker.Add(s)
		}
		if got := strings.Join(checker.Violations, "; "); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
