package explore

import (
	"flag"
	"maps"
	"slices"
	"testing"

	"kineshim/testkit/testenv"
)

// budgets grow, so that a violation is reported with as few faults as possible.
var budgets = []budget{{1, 0}, {1, 1}, {2, 0}, {2, 1}, {3, 0}}

func TestSearch(t *testing.T) {
	failFast := flag.Lookup("test.failfast").Value.String() == "true"
	s, starts := newSearch(failFast), starts(t)

	for _, limit := range budgets {
		passed := t.Run(limit.String(), func(t *testing.T) {
			switch limit.faults {
			case 2:
				testenv.Slow(t, "searches two faults")
			case 3:
				testenv.Long(t, "explore FAULTS=3")
			}

			for _, from := range starts {
				s.run(from, limit)
			}
			for _, promise := range slices.Sorted(maps.Keys(s.violations)) {
				t.Errorf("VIOLATION: %s%s", promise, formatTrace(s.violations[promise]))
			}
			t.Logf("%d states so far", len(s.searched))
			if limit.faults > 1 && !t.Failed() {
				requireCoverage(t, s)
			}
		})
		if !passed {
			return
		}
	}

	for _, name := range slices.Sorted(maps.Keys(s.exceptions)) {
		t.Logf("the shortest history with the exception %s:%s", name, formatTrace(s.exceptions[name]))
	}
}

// requireCoverage fails if the model no longer reaches something, or an exception is no longer
// needed.
func requireCoverage(t *testing.T, s *search) {
	for name := range exceptionRows {
		if s.exceptions[name] == nil {
			t.Errorf("the exception %s never occurs: remove it with its row, or fix the model", name)
		}
	}
	for action := range actions {
		if !s.wanted[action] {
			t.Errorf("no rule ever asks for the action %s", action)
		}
	}
}
