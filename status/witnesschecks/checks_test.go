package witnesschecks

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/observed"
	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/raftwitness"
	"kineshim/status/alarm"
	"kineshim/status/collector"
	"kineshim/status/overview"
)

func TestCertificate_FailsBeforeAndAfterItsEnd(t *testing.T) {
	end := time.Now()
	validity := pki.Validity{NotBefore: end.AddDate(-1, 0, 0), NotAfter: end}

	for after, want := range map[time.Duration]bool{-time.Hour: false, time.Hour: true} {
		c := Certificate("witness", validity, end.Add(after))
		if !c.Fails() || c.Params.(observed.OverdueWitnessCertificate).Expired != want {
			t.Errorf("%v after the end: %+v", after, c)
		}
	}
}

// The witness can't tell a lost server from a cut link. While it reaches a server, it shows that server's
// plan, which integration/sim tests.
func TestInferred_WitnessAloneGivesAPlan(t *testing.T) {
	members := []record.Member{
		{Name: "a", Role: record.Data}, {Name: "b", Role: record.Data}, {Name: "w", Role: record.Witness},
	}
	servers := []alarm.Other{{Member: members[0]}, {Member: members[1]}}

	// The first is the primary.
	for _, inSync := range [][]string{{"a", "b"}, {"b", "a"}, {"a"}, {"b"}} {
		rec := &record.Record{Epoch: 1, Primary: inSync[0], InSync: inSync, Members: members}
		col, began := collector.Collector{Self: "w"}, time.Now()

		for _, now := range []time.Time{began, began.Add(time.Hour)} { // some steps appear late
			report := col.Collect(now, Inferred(rec, raftwitness.Status{}, "w", servers, nil, nil),
				[]collector.Member{{Name: "a", Server: true}, {Name: "b", Server: true}, {Name: "w"}})
			facts := overview.Facts{Now: now, Witness: "w", Primary: rec.Primary, Solo: rec.Solo(), MayLack: rec.Solo(),
				Members: []overview.Member{{Name: "a"}, {Name: "b"}, {Name: "w", Witness: true}}}
			cause := overview.New(report, facts).Causes[0]

			want := []string{
				"bring back " + rec.Primary + " and ", "check the power and network of a",
				"check the power and network of b", "both permanently lost, give up the writes", "emergency.md",
			}
			plan := report.Get(health.DatastoreUnavailable, "")
			steps := slices.Concat(cause.Do, cause.Fallbacks)
			if cause.Summary != "a is unreachable. b is unreachable." || !slices.EqualFunc(steps, want, strings.Contains) {
				t.Errorf("in sync %q: got %q, %q; want %q", inSync, cause.Summary, steps, want)
			}
			if !slices.EqualFunc(plan.Fallbacks, want[3:], strings.Contains) {
				t.Errorf("in sync %q: the fallbacks are %q, want %q", inSync, plan.Fallbacks, want[3:])
			}
		}
	}
}
