package main

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// batchLength limits a batch, and so how far wrong estimates can make a run exceed MINUTES.
	batchLength = 15 * time.Minute
	// firstSeed is above the seeds that CI and the make targets use by default.
	firstSeed = 1000
)

// testsOf returns all tests of a suite. Those of a soak are its recorded seeds that still count or
// have failed, followed by as many new seeds as fill its time. An old failure with an explanation
// stays in the report, but takes none of that time.
func (c *check) testsOf(s *suite) []test {
	var tests []test
	for _, name := range s.tests {
		tests = append(tests, test{s, name})
	}
	if s.soakFor == 0 {
		return tests
	}

	next, left := firstSeed, s.soakFor
	for _, k := range c.results.sortedKeys() {
		seed, err := strconv.Atoi(k.test)
		if k.suite != s.name || err != nil {
			continue
		}

		next = max(next, seed+1)

		t, r := test{s, k.test}, c.results[k]
		isRecent := c.history.counts(r.commit)
		if isRecent || r.hasFailure() {
			tests = append(tests, t)
		}
		if isRecent || r.blocks(soak) {
			left -= c.estimate(t)
		}
	}

	for ; left > 0; left -= s.guess {
		tests = append(tests, test{s, strconv.Itoa(next)})
		next++
	}
	return tests
}

// selected returns the tests that PART and ONLY select, in the order of the parts and the plan.
func (c *check) selected() []test {
	var tests []test
	for _, s := range c.suites {
		for _, t := range c.testsOf(s) {
			inPart := len(c.parts) == 0 || slices.Contains(c.parts, t.part())
			isWanted := len(c.only) == 0 || slices.ContainsFunc(c.only, t.isSelectedBy)
			if inPart && isWanted {
				tests = append(tests, t)
			}
		}
	}

	slices.SortStableFunc(tests, func(a, b test) int {
		return slices.Index(allParts, a.part()) - slices.Index(allParts, b.part())
	})
	return tests
}

func (c *check) validateSelection() error {
	for _, part := range c.parts {
		if !slices.Contains(allParts, part) {
			return fmt.Errorf("there is no part %q: choose from %v", part, allParts)
		}
	}

	var areas, suites []string
	for _, s := range c.suites {
		areas = append(areas, strings.Fields(s.areas)...)
		suites = append(suites, s.name)
	}
	slices.Sort(areas)

	tests := c.selected()
	for _, word := range c.only {
		if !slices.ContainsFunc(tests, func(t test) bool { return t.isSelectedBy(word) }) {
			return fmt.Errorf("ONLY=%s selects nothing in these parts: name a test, an area %v, or a suite %v",
				word, slices.Compact(areas), suites)
		}
	}
	return nil
}

// needsRun reports whether the test has no result that counts, or has failed.
func (c *check) needsRun(t test) bool {
	r, hasRun := c.results[t.key()]
	if r.status == failed {
		return r.blocks(t.part())
	}

	isExplainedSeed := t.suite.soakFor > 0 && r.hasFailure() && !r.blocks(soak)
	if isExplainedSeed {
		return false // a new seed takes its place
	}
	return !hasRun || !c.history.counts(r.commit)
}

// pending returns the tests that this run has yet to try: failed ones, new ones, and then those
// with the oldest results, so that short runs take turns through all tests.
func (c *check) pending() []test {
	tests := slices.DeleteFunc(c.selected(), func(t test) bool { return c.tried[t] || !c.needsRun(t) })

	rank := func(t test) int {
		r := c.results[t.key()]
		if r.status == failed {
			return -1
		}
		return c.history.order[r.commit]
	}
	slices.SortStableFunc(tests, func(a, b test) int { return cmp.Compare(rank(a), rank(b)) })
	return tests
}

// estimate returns how long the tests are expected to take together.
func (c *check) estimate(tests ...test) time.Duration {
	var sum time.Duration
	for _, t := range tests {
		took := t.suite.guess
		if r, hasRun := c.results[t.key()]; r.status == failed {
			took = max(took, r.took) // it may have failed early
		} else if hasRun {
			took = max(time.Second, r.took)
		}
		sum += took / time.Duration(max(1, t.suite.parallel))
	}
	return sum
}

// nextBatch returns the first pending test that fits the time left, and others that can run in the
// same process. It is empty at the end of the run.
func (c *check) nextBatch() []test {
	var batch []test
	for _, t := range c.pending() {
		length := c.estimate(batch...) + c.estimate(t)
		if !c.deadline.IsZero() && length > time.Until(c.deadline) {
			continue
		}

		if len(batch) == 0 || (canShareProcess(batch[0], t) && length <= batchLength) {
			batch = append(batch, t)
		}
	}
	return batch
}

func canShareProcess(a, b test) bool {
	return a.suite == b.suite && a.suite.dir != "" && a.part() == b.part()
}
