package monitoring

import (
	"reflect"
	"testing"

	"kineshim/internal/health"
	"kineshim/internal/process/optional"
	"kineshim/internal/record"
)

func TestPartsSituation_TrustsOnlyWhatIsReported(t *testing.T) {
	const (
		serves  = `[{"code":"datastore_unavailable","status":"ok"}]`
		runsAll = `[{"code":"part_left_out","subject":"b","status":"ok"}]`
		runsOne = `[{"code":"part_left_out","subject":"b","status":"failing","runs":["alarms"]}]`
		// 0.7.0 doesn't say which parts it still runs.
		runsSome = `[{"code":"part_left_out","subject":"b","status":"failing","suspends":["port_blocked"]}]`
	)
	both := []string{"a", "b"}

	for name, c := range map[string]struct {
		primary string
		inSync  []string
		report  string
		role    optional.Role
		runs    []string
	}{
		"a standby":                     {"b", both, serves, optional.Standby, nil},
		"a standby without its primary": {"b", both, "[]", optional.Solo, nil},
		"a solo primary":                {"a", both[:1], runsAll, optional.Solo, nil},
		"the standby runs all":          {"a", both, runsAll, optional.PairedPrimary, partNames()},
		"the standby runs one":          {"a", both, runsOne, optional.PairedPrimary, []string{"alarms"}},
		"the standby runs some":         {"a", both, runsSome, optional.PairedPrimary, nil},
		"the standby is silent":         {"a", both, "[]", optional.PairedPrimary, nil},
	} {
		report, err := health.Decode([]byte(c.report))
		if err != nil {
			t.Fatal(err)
		}

		got := partsSituation(&record.Record{Primary: c.primary, InSync: c.inSync}, "b", report)
		if want := (optional.Situation{Role: c.role, StandbyRuns: c.runs}); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: partsSituation() = %+v; want %+v", name, got, want)
		}
	}
}
