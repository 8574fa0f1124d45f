package main

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"kineshim/integration/benchmark"
	"kineshim/integration/harness/watchcheck"
)

// missed returns the goals that aren't reached.
func missed(list []benchmark.Goal) []string {
	var out []string
	for _, g := range list {
		if g.Missed() {
			out = append(out, g.What)
		}
	}
	return out
}

func TestGoals_MissedOnBadResults(t *testing.T) {
	type quantityOf map[string]benchmark.Spread
	for _, k := range kinds {
		perfect := summary{Kind: k.name,
			Clients: map[string]map[string]benchmark.Spread{clientSurvivor: {nextWrite: {P50: 100, P99: 200}}}}
		if m := missed(perfect.goals(k)); len(m) > 0 {
			t.Errorf("%s: missed %q", k.name, m)
		}
	}
	for _, c := range []struct {
		kind, client string
		numbers      quantityOf
		want         []string
	}{
		{"silent", clientSurvivor, quantityOf{nextWrite: {P50: 1201}}, []string{"silent: until the next write, p50"}},
		{"kill-node", clientSurvivor, quantityOf{nextWrite: {P99: 1501}}, []string{"kill-node: until the next write, p99"}},
		{"kill-postgres", clientSurvivor, quantityOf{nextWrite: {P50: 501, P99: 1001}},
			[]string{"kill-postgres: until the next write, p50", "kill-postgres: until the next write, p99"}},
		{"kill-node", clientSurvivor, quantityOf{readErrors: {Max: 1}},
			[]string{"kill-node: read errors on the node that is left, most in a round"}},
		{"kill-node", clientSurvivor, quantityOf{writeErrors: {Max: 5}, inFlight: {Max: 5}}, nil},
		{"kill-node", clientSurvivor, quantityOf{beyondFlight: {Max: 1}},
			[]string{"kill-node: write errors there beyond the writes in flight, most in a round"}},
		{"kill-node", clientStruck, quantityOf{readErrors: {Max: 9}, longestRequest: {Max: 9000}}, nil},
		{"silent", clientStruck, quantityOf{longestRequest: {Max: 2501}},
			[]string{"silent: longest wait of any request of any client"}},
		{"switchover", clientStruck, quantityOf{writeErrors: {Max: 1}},
			[]string{"switchover: errors of all clients, most in a round"}},
		{"switchover", clientBoth, quantityOf{longestRequest: {Max: 301}},
			[]string{"switchover: longest wait of any request of any client"}},
	} {
		s := summary{Kind: c.kind, Clients: map[string]map[string]benchmark.Spread{c.client: c.numbers}}
		if d := cmp.Diff(c.want, missed(s.goals(kindNamed(t, c.kind)))); d != "" {
			t.Errorf("%+v: %s", c, d)
		}
	}
	s := summary{Kind: "silent", Violations: 1,
		Watches: map[string]watchResult{clientStruck: {Violations: map[watchcheck.Rule]int{watchcheck.Broken: 1}}}}
	want := []string{"silent: watches broken off", "silent: guarantees violated, such as acknowledged writes lost"}
	if d := cmp.Diff(want, missed(s.goals(kindNamed(t, "silent")))); d != "" {
		t.Error(d)
	}
}

func kindNamed(t *testing.T, name string) kind {
	t.Helper()
	o, err := parse([]string{"--kinds", name})
	if err != nil || len(o.kinds) != 1 {
		t.Fatal(err, o.kinds)
	}
	return o.kinds[0]
}
