package main

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"kineshim/testkit/testenv"
)

func loadProject(t *testing.T) (plan, testSources) {
	t.Helper()
	testenv.Slow(t, "reads all tests")
	t.Chdir("../..")

	p, err := projectPlan()
	must(t, err)
	src, err := readTestSources()
	must(t, err)
	return p, src
}

func TestPlan_NamesOnlyTestsThatExist(t *testing.T) {
	p, src := loadProject(t)

	for _, s := range p.suites {
		if len(s.tests) == 0 && s.soakFor == 0 {
			t.Errorf("the suite %s has no tests", s.name)
		}
		for _, name := range s.core {
			if !slices.Contains(s.tests, name) {
				t.Errorf("the core names %s, which is not in the suite %s", name, s.name)
			}
		}
	}

	count := map[string]int{}
	for dir := range src {
		for _, name := range src.functions(dir) {
			count[name]++
		}
	}
	for name := range p.excluded {
		if count[name] != 1 {
			t.Errorf("the exclusion of %s matches %d tests, want 1", name, count[name])
		}
	}

	for _, dir := range slices.Concat(runByCommand, notInCI) {
		if src[dir] == "" {
			t.Errorf("%s has no tests", dir)
		}
	}
}

// A package whose tests may skip in CI is among longPackages, where a skip fails.
func TestPlan_HasEveryPackageThatCILeavesOut(t *testing.T) {
	p, src := loadProject(t)

	covered := slices.Concat(runByCommand, longPackages(src))
	for _, s := range p.suites {
		covered = append(covered, s.dir)
	}
	for _, set := range []string{"quick", "tools"} {
		out, err := exec.Command("scripts/test-packages.sh", set).Output()
		must(t, err)
		for name := range strings.FieldsSeq(string(out)) {
			covered = append(covered, strings.TrimPrefix(name, "kineshim/"))
		}
	}

	for dir := range src {
		if !slices.Contains(covered, dir) {
			t.Errorf("nothing runs the tests in %s: add it to plan.go", dir)
		}
	}
}

func (p plan) testsOf(name string) []string {
	return p.suites[slices.IndexFunc(p.suites, func(s *suite) bool { return s.name == name })].tests
}

func TestPlan_SplitsOnlyTestsWithASubtestPerRelease(t *testing.T) {
	p, _ := loadProject(t)

	for _, want := range []string{
		"TestStoppedUpgrade_KeepsEverything/0.5.0", "TestBackup_OfReleaseIsRestored/0.5.0",
		"TestReleaseIsBuilt", "TestSettings_AcrossVersions", "TestHandover_WithoutWitnessToRelease",
	} {
		if !slices.Contains(p.testsOf("releases"), want) {
			t.Errorf("the suite releases lacks %s", want)
		}
	}
}

func TestPlan_RaceDetectorHasEveryConcurrentPackage(t *testing.T) {
	p, _ := loadProject(t)

	out, err := exec.Command("scripts/test-packages.sh", "concurrent").Output()
	must(t, err)
	for name := range strings.FieldsSeq(string(out)) {
		dir, _, _ := strings.Cut(strings.TrimPrefix(name, "kineshim/"), "/")
		if !slices.Contains(p.testsOf("race"), dir) {
			t.Errorf("the suite race leaves out %s: add %s in plan.go", name, dir)
		}
	}
}

func TestResults_TrackedFileBelongsToThePlan(t *testing.T) {
	p, _ := loadProject(t)

	all, err := readResults()
	must(t, err)
	for k := range all {
		if !slices.ContainsFunc(p.suites, func(s *suite) bool { return s.name == k.suite }) {
			t.Errorf("there is no suite %s: rename or delete its lines in %s", k.suite, resultsPath)
		}
	}
}
