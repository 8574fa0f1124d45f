package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"kineshim/internal/fsutil"
)

const (
	passed = "passed"
	failed = "failed"
	// flaky means that the test has failed, and then passed without a fix.
	flaky = "flaky"
	// skipped means that the test doesn't apply, for a reason that the plan accepts.
	skipped = "skipped"
)

var allStatuses = []string{passed, flaky, skipped, failed}

const resultsHeader = "# suite\ttest\tresult\tseconds\tcommit\texplanation\n"

type key struct{ suite, test string }

// result is a test's latest result.
type result struct {
	status string
	took   time.Duration
	commit string
	// explanation is written by hand. It says why a failure doesn't block a release.
	explanation string
}

func (r result) hasFailure() bool { return r.status == failed || r.status == flaky }

// blocks reports whether the result prevents a release. A program can't tell which failures were a
// loss of data, so a later pass clears none of them: that takes a fix or an explanation.
func (r result) blocks(part string) bool {
	if r.status == failed && part != soak {
		return true
	}
	return r.hasFailure() && r.explanation == ""
}

// then returns what to record when the test has run again. fixed is true if a commit since r claims
// to fix the test.
func (r result) then(next result, fixed bool) result {
	if !r.hasFailure() || next.status == failed {
		return next
	}
	if next.status == skipped {
		return r // a skip says nothing about the failure
	}

	if !fixed {
		next.status, next.explanation = flaky, r.explanation
	}
	return next
}

type results map[key]result

// lockResults keeps a second check from overwriting the results of the first.
func lockResults() (io.Closer, error) {
	dir, err := os.Open(filepath.Dir(resultsPath))
	if err != nil {
		return nil, err
	}

	if err := syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		dir.Close()
		return nil, fmt.Errorf("lock the results: %w: wait for the other check in this checkout", err)
	}
	return dir, nil
}

func readResults() (results, error) {
	text, err := os.ReadFile(resultsPath)
	if err != nil {
		return nil, err
	}

	all := results{}
	for i, line := range strings.Split(strings.TrimPrefix(string(text), "\ufeff"), "\n") {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		if err := all.add(fields); err != nil {
			return nil, fmt.Errorf("%s:%d: %w", resultsPath, i+1, err)
		}
	}
	return all, nil
}

// add parses the words of one line.
func (all results) add(fields []string) error {
	if len(fields) < 5 || !slices.Contains(allStatuses, fields[2]) {
		return fmt.Errorf("write a suite, a test, one of %v, the seconds and a commit", allStatuses)
	}
	seconds, err := strconv.ParseUint(fields[3], 10, 32)
	if err != nil {
		return fmt.Errorf("%q is not a number of seconds", fields[3])
	}

	k := key{fields[0], fields[1]}
	if _, repeated := all[k]; repeated {
		return fmt.Errorf("%s has two results: keep the failure, or else the newer one", k.test)
	}

	all[k] = result{status: fields[2], took: time.Duration(seconds) * time.Second, commit: fields[4],
		explanation: strings.Join(fields[5:], " ")}
	return nil
}

func (all results) sortedKeys() []key {
	return slices.SortedFunc(maps.Keys(all), func(a, b key) int {
		return cmp.Or(strings.Compare(a.suite, b.suite), strings.Compare(a.test, b.test))
	})
}

// save replaces the file atomically.
func (all results) save() error {
	text := []byte(resultsHeader)
	for _, k := range all.sortedKeys() {
		r := all[k]
		line := fmt.Sprintf("%s\t%s\t%s\t%.0f\t%s\t%s", k.suite, k.test, r.status, r.took.Seconds(), r.commit, r.explanation)
		text = fmt.Appendln(text, strings.TrimSpace(line))
	}

	return fsutil.WriteDurably(resultsPath, text, 0o644)
}
