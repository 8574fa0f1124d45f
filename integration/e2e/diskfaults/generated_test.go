package diskfaults

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
)

// defaultSeeds cover all three roles, an application's table, and a fault that passes.
var defaultSeeds = []uint64{5, 20, 37, 50}

// seeds returns those that the environment asks for.
func seeds(t *testing.T, defaults []uint64) (all []uint64) {
	first, cases := os.Getenv("KINESHIM_SEED"), os.Getenv("KINESHIM_CASES")
	if first == "" && cases == "" {
		return defaults
	}
	number := func(text string) uint64 {
		if text == "" {
			return 1
		}
		n, err := strconv.ParseUint(text, 10, 64)
		must(t, err)
		return n
	}
	for i := range number(cases) {
		all = append(all, number(first)+i)
	}
	return all
}

func TestGenerated(t *testing.T) {
	begin(t, false)
	s := &summary{counts: map[string]map[string]int{}}
	t.Cleanup(func() { t.Log("\n" + s.String()) })
	for _, seed := range seeds(t, defaultSeeds) {
		t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
			t.Parallel()
			p := drawPlan(seed)
			var o outcome
			t.Cleanup(func() {
				if s.add(p, o, t); t.Failed() {
					t.Logf("to repeat it: make damage-test SEED=%d CASES=1 TESTFLAGS='-run Generated'", seed)
				}
			})
			t.Logf("seed %d: %v", seed, p)
			if p.kind == unreadable && canFailReads() != nil {
				t.Skipf("EIO needs root and Linux 6.14: %v", canFailReads())
			}
			o = armedRig(t).run(p)
			t.Logf("seed %d: %+v", seed, o)
		})
	}
}

var columns = []string{"cases", "live data", "detected", "withdrawn", "repaired", "replaced", "exception: spread",
	"exception: application", "left out", "failed"}

// summary counts cases by row and column.
type summary struct {
	mu     sync.Mutex
	counts map[string]map[string]int
	failed []uint64
}

func (s *summary) add(p plan, o outcome, t *testing.T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t.Failed() {
		s.failed = append(s.failed, p.seed)
	}
	facts := []bool{true, o.live, o.found != "", o.withdrawn, o.repaired, o.replaced, o.spread, o.shopWrong,
		t.Skipped(), t.Failed()}
	for _, row := range []string{"all", "kind: " + string(p.kind), "member: " + string(p.role),
		"moment: " + string(p.moment), "database: " + p.target.database(), "passes: " + cmp.Or(string(p.passes), "never")} {
		if s.counts[row] == nil {
			s.counts[row] = map[string]int{}
		}
		for i, holds := range facts {
			if holds {
				s.counts[row][columns[i]]++
			}
		}
	}
}

func (s *summary) String() string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "\t"+strings.Join(columns, "\t"))
	for _, row := range slices.Sorted(maps.Keys(s.counts)) {
		fmt.Fprint(w, row)
		for _, column := range columns {
			fmt.Fprint(w, "\t", s.counts[row][column])
		}
		fmt.Fprintln(w)
	}
	w.Flush()
	if slices.Sort(s.failed); len(s.failed) > 0 {
		fmt.Fprintln(&b, "failed seeds:", s.failed)
	}
	return b.String()
}
