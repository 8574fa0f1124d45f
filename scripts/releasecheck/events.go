package main

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
)

// event is a line of go test -json; see go doc test2json.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64
}

// parseEvent returns any other line, such as a script's, as output.
func parseEvent(line string) event {
	var e event
	if json.Unmarshal([]byte(line), &e) != nil || e.Action == "" {
		return event{Action: "output", Output: line}
	}
	return e
}

func (e event) endsTest() bool {
	return e.Test != "" && (e.Action == "pass" || e.Action == "fail" || e.Action == "skip")
}

// tally follows the events of one test of the check, including those of its subtests.
type tally struct {
	acceptedSkips []string

	// lastMessage has each test's latest message, which is the reason if the test then skips.
	lastMessage map[string]string
	// running has the tests that have started, and have neither ended nor paused for their turn.
	running map[string]bool
	// seconds has the durations of the tests that have ended.
	seconds map[string]float64

	// passes counts the tests without subtests that have passed, and skips the accepted skips.
	passes, skips int
	problems      []string
}

func newTally(acceptedSkips []string) *tally {
	return &tally{acceptedSkips: acceptedSkips, lastMessage: map[string]string{}, running: map[string]bool{},
		seconds: map[string]float64{}}
}

func (t *tally) add(e event) {
	if e.Test == "" {
		return
	}

	switch e.Action {
	case "run", "cont":
		t.running[e.Test] = true
	case "pause":
		delete(t.running, e.Test)
	case "output":
		if strings.Contains(e.Output, ".go:") {
			t.lastMessage[e.Test] = strings.TrimSpace(e.Output)
		}
	}

	if e.endsTest() {
		t.end(e)
	}
}

func (t *tally) end(e event) {
	delete(t.running, e.Test)

	// Elapsed leaves out parallel subtests. Each subtest is added once, to its nearest parent.
	hasSubtests, ofSubtests := false, 0.0
	for name, seconds := range t.seconds {
		if strings.HasPrefix(name, e.Test+"/") {
			hasSubtests = true
			ofSubtests += seconds
			delete(t.seconds, name)
		}
	}
	t.seconds[e.Test] = max(e.Elapsed, ofSubtests)

	message := t.lastMessage[e.Test]
	isAccepted := slices.ContainsFunc(t.acceptedSkips, func(s string) bool { return strings.Contains(message, s) })
	switch {
	case e.Action == "fail":
		t.problems = append(t.problems, e.Test+" failed")
	case e.Action == "skip" && !isAccepted:
		t.problems = append(t.problems, fmt.Sprintf("%s was skipped: %s", e.Test, message))
	case e.Action == "skip":
		t.skips++
	case !hasSubtests:
		t.passes++
	}
}

func (t *tally) took(name string) time.Duration {
	return time.Duration(t.seconds[name] * float64(time.Second))
}

func (t *tally) status() string {
	switch {
	case len(t.problems) > 0:
		return failed
	case t.passes == 0 && t.skips > 0:
		return skipped
	}
	return passed
}
