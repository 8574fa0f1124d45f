package main

import (
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"time"
)

// check is one run of the release check.
type check struct {
	plan
	// parts and only select tests. Each selects all if it is empty.
	parts, only []string
	// deadline is zero without MINUTES.
	deadline time.Time
	logs     string
	out      io.Writer

	history history
	results results
	// tried has the tests that have ended in this run. None runs twice.
	tried map[test]bool
}

// runPending runs tests until none is pending, or none fits the time left.
func (c *check) runPending() error {
	if err := c.history.requireUnchanged(); err != nil {
		return err
	}
	if len(c.nextBatch()) == 0 {
		return nil
	}

	if err := os.MkdirAll(c.logs, 0o755); err != nil {
		return err
	}
	prepare := shell(c.prepare)
	prepare.Stdout, prepare.Stderr = c.out, c.out
	if err := prepare.Run(); err != nil {
		return fmt.Errorf("prepare the tests: %w", err)
	}

	c.tried = map[test]bool{}
	for batch := c.nextBatch(); len(batch) > 0; batch = c.nextBatch() {
		if err := c.runLogged(batch); err != nil {
			return err
		}
	}
	return nil
}

// runLogged gives each batch a new log, so that a repetition doesn't overwrite the evidence.
func (c *check) runLogged(batch []test) error {
	s := batch[0].suite
	log, err := os.CreateTemp(c.logs, s.name+time.Now().Format("-0102-150405-*.log"))
	if err != nil {
		return err
	}
	defer log.Close()

	fmt.Fprintf(c.out, "== %s: starting %d, for about %s; log: %s\n",
		s.name, len(batch), inMinutes(c.estimate(batch...)), log.Name())
	if s.dir == "" {
		return c.runAlone(batch[0], log)
	}
	return c.runBatch(batch, log)
}

// record saves a test's result, and prints the progress.
func (c *check) record(t test, status string, took time.Duration, problems ...string) error {
	if err := c.history.requireUnchanged(); err != nil {
		return err
	}

	// An explanation may have been added while the test ran.
	var err error
	if c.results, err = readResults(); err != nil {
		return err
	}

	previous := c.results[t.key()]
	fixed, err := c.history.hasFix(t, previous.commit)
	if err != nil {
		return err
	}
	r := previous.then(result{status: status, took: took.Round(time.Second), commit: c.history.head}, fixed)

	c.tried[t] = true
	c.results[t.key()] = r
	c.forgetObsolete(t.suite)
	if err := c.results.save(); err != nil {
		return err
	}

	pending := c.pending()
	fmt.Fprintf(c.out, "[%d/%d, about %s left] %s: %s (%s)\n",
		len(c.tried), len(c.tried)+len(pending), inMinutes(c.estimate(pending...)), r.status, t, r.took)
	for _, problem := range problems {
		fmt.Fprintln(c.out, "   ", problem)
	}
	return nil
}

// forgetObsolete drops the suite's results of tests that no longer exist, and of outdated seeds.
// Failures stay, so that renaming a test doesn't clear one.
func (c *check) forgetObsolete(s *suite) {
	current := c.testsOf(s)
	maps.DeleteFunc(c.results, func(k key, r result) bool {
		isObsolete := k.suite == s.name && !slices.Contains(current, test{s, k.test})
		return isObsolete && !r.hasFailure()
	})
}
