package testenv

import (
	"errors"
	"time"
)

const (
	// waitLimit is generous because only a failing test reaches it, however busy the machine is.
	waitLimit = 2 * time.Minute
	// pollInterval is short enough to observe a state that lasts for one Raft heartbeat.
	pollInterval = 2 * time.Millisecond
)

// T is the part of testing.TB that polling needs. Property tests have no more than that.
type T interface {
	Helper()
	Fatalf(format string, args ...any)
}

// Eventually polls until check returns nil. After two minutes it fails the test with the last
// error, which should describe the current state. In a synctest bubble it uses the bubble's clock.
func Eventually(t T, what string, check func() error) {
	t.Helper()
	Within(t, waitLimit, what, check)
}

// Within is Eventually for a test in which the limit is part of the assertion.
func Within(t T, limit time.Duration, what string, check func() error) {
	t.Helper()
	deadline := time.Now().Add(limit)
	for {
		err := check()
		if err == nil {
			return
		}
		left := time.Until(deadline)
		if left <= 0 {
			t.Fatalf("timed out after %v waiting until %s: %v", limit, what, err)
		}
		time.Sleep(min(pollInterval, left))
	}
}

// Until is Eventually for a condition that has no state to report.
func Until(t T, what string, holds func() bool) {
	t.Helper()
	Eventually(t, what, func() error {
		if !holds() {
			return errors.New("the condition is still false")
		}
		return nil
	})
}
