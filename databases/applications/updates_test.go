package applications

import (
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/status/collector"
	"kineshim/testkit/testenv"
)

// Two servers exchange their reports, through every sequence of two combinations of packages.
func TestUpdateCondition_NamesOnlyWhatBothServersHave(t *testing.T) {
	testenv.Slow(t, "tries every change of both servers")
	const unreadable, current, refused = "unreadable", "", "vector@2;reboot"
	states := []string{unreadable, current, refused, "vector@2", "vector@3"}
	var pairs [][2]string
	for _, a := range states {
		for _, b := range states {
			pairs = append(pairs, [2]string{a, b})
		}
	}

	names := [2]string{"node1", "node2"}
	var sent [2]health.Report
	observe := func(i int, state string) health.Condition {
		has := contents{}
		if state != unreadable {
			has = contents{updates: strings.Fields(state), updatesKnown: true}
		}
		var p Packages
		p.updates.Store(new(extensionUpdates))
		p.updates.Load().add("photos", has)

		members := []collector.Member{{Name: names[1-i], Server: true, Answered: true, Report: sent[1-i]}}
		own := []health.Condition{p.UpdateCondition(sent[1-i])}
		c := (&collector.Collector{Self: names[i]}).Collect(time.Now(), own, members).Get(healthcode.ExtensionOutdated, "")

		var err error
		if sent[i], err = health.Decode(health.Report{c}.Encode(names[i])); err != nil {
			t.Fatal(err)
		}
		return c
	}
	settle := func(pair [2]string) (results [2]health.Condition) {
		for turn := range 6 {
			results[turn%2] = observe(turn%2, pair[turn%2])
		}
		return results
	}

	for _, pair := range pairs {
		hasNothing := func(i int) bool { return pair[i] == current || pair[i] == refused }
		want := health.OK
		switch {
		case hasNothing(0), hasNothing(1):
		case pair[0] == unreadable, pair[1] == unreadable:
			want = health.Unknown
		case pair[0] == pair[1]:
			want = health.Failing
		}

		for _, before := range pairs {
			settle(before)
			for i, got := range settle(pair) {
				if got.Status != want {
					t.Fatalf("%q after %q: %s reports %+v; want %s", pair, before, names[i], got, want)
				}
			}
		}
	}
}
