// Command releasecheck is make release-check. It runs the long tests of plan.go that have no valid
// result yet, and records each result as soon as it is known. So it may be killed at any time, and
// resumes in any clone that has the results file. integration/RELEASE.md describes its use.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"
	"time"
)

// These paths are relative to the root of the checkout, which is the working directory.
const (
	resultsPath = "scripts/releasecheck/results.tsv"
	defaultLogs = "dist/release-check"
)

const (
	exitNotPassed = 1
	exitError     = 2
)

// errNotPassed means that the report lists tests that block a release, or that haven't run.
var errNotPassed = errors.New("the check has not passed")

func main() {
	p, err := projectPlan()
	if err == nil {
		err = run(p, os.Args[1:], os.Stdout)
	}
	os.Exit(exitCode(err))
}

// exitCode also prints the error.
func exitCode(err error) int {
	if err == nil {
		return 0
	}

	fmt.Fprintln(os.Stderr, "release-check:", err)
	if errors.Is(err, errNotPassed) {
		return exitNotPassed
	}
	return exitError
}

func run(p plan, args []string, out io.Writer) error {
	flags := flag.NewFlagSet("releasecheck", flag.ContinueOnError)
	parts := flags.String("part", "", "core, breadth or soak; empty: all")
	only := flags.String("only", "", "areas, suites or tests, separated by spaces; empty: all; none: only report")
	since := flags.String("since", "", "repeat the tests whose results are older than this commit")
	minutes := flags.Float64("minutes", 0, "start no test that is expected to end later than this; 0: no limit")
	logs := flags.String("out", defaultLogs, "the directory for logs")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if *minutes < 0 {
		return errors.New("MINUTES must not be negative")
	}

	c := check{plan: p, parts: strings.Fields(*parts), logs: *logs, out: out}
	reportOnly := *only == "none"
	if !reportOnly {
		c.only = strings.Fields(*only)
	}
	if *minutes > 0 {
		c.deadline = time.Now().Add(time.Duration(*minutes * float64(time.Minute)))
	}

	if !reportOnly {
		lock, err := lockResults()
		if err != nil {
			return err
		}
		defer lock.Close()
	}

	var err error
	if c.history, err = readHistory(*since); err != nil {
		return err
	}
	if c.results, err = readResults(); err != nil {
		return err
	}
	if err := c.validateSelection(); err != nil {
		return err
	}

	if !reportOnly {
		if err := c.runPending(); err != nil {
			return err
		}
	}
	return c.report()
}
