package main

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// report prints the totals of the selected tests, and each failure. It returns errNotPassed if a
// result blocks a release, or if tests are left for another reason than MINUTES.
func (c *check) report() error {
	tests := c.selected()
	if err := c.printTotals(tests); err != nil {
		return err
	}

	blocking := c.printFailures(tests) + c.printOrphans()
	left := slices.DeleteFunc(tests, func(t test) bool { return !c.needsRun(t) })
	if len(left) > 0 {
		fmt.Fprintf(c.out, "INCOMPLETE: %d left, for about %s. Run the check again to resume.\n",
			len(left), inMinutes(c.estimate(left...)))
	}
	if len(c.tried) > 0 {
		fmt.Fprintf(c.out, "Commit %s to keep these results.\n", resultsPath)
	}

	isUnfinished := len(left) > 0 && c.deadline.IsZero()
	if blocking > 0 || isUnfinished {
		return errNotPassed
	}
	if len(left) == 0 {
		fmt.Fprintln(c.out, "PASS")
	}
	return nil
}

func (c *check) printTotals(tests []test) error {
	w := tabwriter.NewWriter(c.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "PART\tTESTS\tPASSED\tFLAKY\tSKIPPED\tFAILED\tNOT RUN\tLENGTH\tCOMMITS")

	for _, part := range allParts {
		ofPart := slices.DeleteFunc(slices.Clone(tests), func(t test) bool { return t.part() != part })
		if len(ofPart) == 0 {
			continue
		}

		notRun, statuses, commits := 0, map[string]int{}, map[string]int{}
		for _, t := range ofPart {
			r := c.results[t.key()]
			if c.needsRun(t) && r.status != failed {
				notRun++
				continue
			}
			statuses[r.status]++
			commits[r.commit]++
		}

		fmt.Fprintf(w, "%s\t%d\t%d\t%d\t%d\t%d\t%d\t%s\t%s\n", part, len(ofPart), statuses[passed], statuses[flaky],
			statuses[skipped], statuses[failed], notRun, inMinutes(c.estimate(ofPart...)), c.describeCommits(commits))
	}
	return w.Flush()
}

// describeCommits lists commits, oldest first, with the number of results from each.
func (c *check) describeCommits(counts map[string]int) string {
	commits := slices.Sorted(maps.Keys(counts))
	slices.SortStableFunc(commits, func(a, b string) int { return c.history.order[a] - c.history.order[b] })

	for i, commit := range commits {
		commits[i] = fmt.Sprintf("%s (%d)", commit, counts[commit])
	}
	return strings.Join(commits, ", ")
}

// printFailures lists the tests that haven't simply passed, and returns how many block a release.
func (c *check) printFailures(tests []test) (blocking int) {
	for _, t := range tests {
		r, hasRun := c.results[t.key()]
		if !hasRun || r.status == passed {
			continue
		}

		fmt.Fprintln(c.out, strings.TrimSpace(fmt.Sprintf("%s: %s, on %s. %s", r.status, t, r.commit, r.explanation)))
		if !r.blocks(t.part()) {
			continue
		}

		blocking++
		fmt.Fprintf(c.out, "    Commit a fix with the line %q, and run: make release-check SINCE=HEAD ONLY=%s\n",
			fixesPrefix+" "+t.name, t.name)
		fmt.Fprintf(c.out, "    Then repeat its area: make release-check SINCE=HEAD PART=core ONLY=%q\n", t.suite.areas)
		if r.status == flaky || t.part() == soak {
			fmt.Fprintf(c.out, "    If its log shows that no data was lost and no promise broken, "+
				"add the cause to its line in %s instead.\n", resultsPath)
		}
	}
	return blocking
}

// printOrphans lists the failures of tests that are no longer in the plan, and returns their
// number.
func (c *check) printOrphans() (orphans int) {
	planned := map[key]bool{}
	for _, s := range c.suites {
		for _, t := range c.testsOf(s) {
			planned[t.key()] = true
		}
	}

	for _, k := range c.results.sortedKeys() {
		if r := c.results[k]; r.hasFailure() && !planned[k] {
			orphans++
			fmt.Fprintf(c.out, "%s: %s %s, which is no longer in the plan. Rename or delete its line in %s.\n",
				r.status, k.suite, k.test, resultsPath)
		}
	}
	return orphans
}

func inMinutes(d time.Duration) string { return fmt.Sprintf("%.0f min", math.Ceil(d.Minutes())) }
