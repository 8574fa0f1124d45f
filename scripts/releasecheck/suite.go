package main

import (
	"regexp"
	"slices"
	"strings"
	"time"
)

const (
	core    = "core"
	breadth = "breadth"
	soak    = "soak"
)

var allParts = []string{core, breadth, soak}

// plan is what the check runs.
type plan struct {
	// prepare is a shell command that runs once, before the first test.
	prepare string
	suites  []*suite
	// excluded has the reason for each test function that no part runs.
	excluded map[string]string
	// acceptedSkips are fragments of the messages with which a test may skip. Any other skip fails.
	acceptedSkips []string
}

// suite is a list of tests that one shell command runs.
type suite struct {
	name string
	// areas are the subjects by which ONLY selects the suite, separated by spaces.
	areas string

	// command runs the tests. If it calls go test, it passes "$@" on.
	command string
	// dir is set if the tests are test functions or subtests of the package in that directory. They
	// run in batches, so that they can share a cluster. Otherwise the command runs once for each
	// test, whose name is in $TEST: a package, a version or a seed.
	dir string
	// parallel is how many tests of a batch run at a time. Zero means one.
	parallel int

	tests []string
	// core are the tests that belong to the core. The others belong to part, by default the breadth.
	core []string
	part string
	// soakFor replaces tests: the command gets new seeds until they have taken this long.
	soakFor time.Duration

	// guess is the expected duration of a test that has never run.
	guess time.Duration
}

// test is the unit by which the check resumes.
type test struct {
	suite *suite
	name  string
}

func (t test) key() key { return key{t.suite.name, t.name} }

func (t test) String() string { return t.suite.name + " " + t.name }

func (t test) part() string {
	switch {
	case slices.Contains(t.suite.core, t.name):
		return core
	case t.suite.soakFor > 0:
		return soak
	case t.suite.part != "":
		return t.suite.part
	}
	return breadth
}

// isNamed reports whether word is the name of the test, of one of its parents, or of its suite.
func (t test) isNamed(word string) bool {
	return word == t.suite.name || isWithin(t.name, word)
}

func (t test) isSelectedBy(word string) bool {
	return t.isNamed(word) || slices.Contains(strings.Fields(t.suite.areas), word)
}

// isWithin reports whether name is parent itself, or one of its subtests.
func isWithin(name, parent string) bool {
	return name == parent || strings.HasPrefix(name, parent+"/")
}

// pattern returns the value of -run or -skip that matches exactly these tests or subtests.
func pattern(names []string) string {
	var alternatives []string
	for _, name := range names {
		levels := strings.ReplaceAll(regexp.QuoteMeta(name), "/", "$/^")
		alternatives = append(alternatives, "^"+levels+"$")
	}
	return strings.Join(alternatives, "|")
}
