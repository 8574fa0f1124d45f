package testenv

import (
	"errors"
	"testing"
	"time"
)

const (
	// waitLimit is generous because only a failing test reaches it, however busy the machine is.
	waitLimit = 2 * time.Minute
	// The pause between polls doubles, so that a short wait ends promptly and a long one is cheap.
	firstPause, longestPause = time.Millisecond, 20 * time.Millisecond
)

// Eventually polls until check returns nil. After two minutes it fails the test with the last
// error, which should describe the current state. In a synctest bubble it uses the bubble's clock.
func Eventually(t testing.TB, what string, check func() error) {
	t.Helper()
	Within(t, waitLimit, what, check)
}

// Within is Eventually for a test in which the limit is part of the assertion.
func Within(t testing.TB, limit time.Duration, what string, check func() error) {
	t.Helper()
	deadline := time.Now().Add(limit)
	for pause := firstPause; ; pause = min(2*pause, longestPause) {
		err := check()
		if err == nil {
			return
		}
		left := time.Until(deadline)
		if left <= 0 {
			t.Fatalf("timed out after %v waiting until %s: %v", limit, what, err)
		}
		time.Sleep(min(pause, left))
	}
}

// Until is Eventually for a condition that has no state to report.
func Until(t testing.TB, what string, holds func() bool) {
	t.Helper()
	Eventually(t, what, Holds(holds))
}

// Holds adapts a condition to Within.
func Holds(condition func() bool) func() error {
	return func() error {
		if !condition() {
			return errFalse
		}
		return nil
	}
}

var errFalse = errors.New("the condition is still false")
