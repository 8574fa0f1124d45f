package main

import (
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"kineshim/testkit/testenv"
)

func TestCheck_ResumesInAnotherCloneAfterAKill(t *testing.T) {
	for i := 1; i < len(sampleTests); i++ {
		t.Run(sampleTests[i], func(t *testing.T) {
			p := newProject(t)
			p.fault = sampleTests[i] + "=hang"
			cmd := p.command(os.DevNull, "-only=unit")
			must(t, cmd.Start())
			kill := sync.OnceFunc(func() {
				must(t, syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL))
				if cmd.Wait() == nil {
					t.Error("the check ended before the kill")
				}
			})
			defer kill()

			testenv.Until(t, "the previous test is recorded", func() bool { return p.line(sampleTests[i-1]) != "" })
			p.check(exitError, "-only=script") // the results are locked
			kill()
			p.commit("results")

			clone := &project{t: t, dir: t.TempDir()}
			p.git("clone", ".", clone.dir)
			clone.check(0, "-only=unit")
			clone.wantStarted(sampleTests[i:]...)
		})
	}
}

func TestCheck_RecordsEveryKindOfFailure(t *testing.T) {
	for _, fault := range []string{"fail", "panic", "exit", "skip", "skip-subtest", "cleanup"} {
		t.Run(fault, func(t *testing.T) {
			p := newProject(t)
			p.fault = "TestRows/row1=" + fault

			p.check(exitNotPassed, "-only=TestRows/row1 .")
			p.wantStatus("TestRows/row1", failed)
			p.wantStatus(".", failed)
		})
	}
}

func TestCheck_ContinuesAfterACrash(t *testing.T) {
	p := newProject(t)
	p.fault = "TestFirst=exit"

	p.check(exitNotPassed, "-part=core")
	p.wantStarted("TestFirst", "TestRows/row1")
	p.wantStatus("TestRows/row1", passed)
}

func TestCheck_FailsATestThatDoesNotStart(t *testing.T) {
	p := newProject(t)
	p.check(exitNotPassed, "-only=package")
	p.wantStatus(".", passed)
	p.wantStatus("Nothing", failed)

	p.write("sample_test.go", "package sample\nfunc")
	p.commit("break the build")
	p.check(exitNotPassed, "-only=TestFirst")
	p.wantStatus("TestFirst", failed)
}

func TestCheck_AcceptedSkipClearsNoFailure(t *testing.T) {
	p := newProject(t)
	p.fault = "TestFirst=kernel"
	p.check(0, "-only=TestFirst")
	p.wantStatus("TestFirst", skipped)

	p.fault = "TestLast=fail"
	p.check(exitNotPassed, "-only=TestLast")
	p.fault = "TestLast=kernel"
	p.check(exitNotPassed, "-only=TestLast")
	p.wantStatus("TestLast", failed)
}

func TestCheck_FlakyTestBlocksUntilItIsExplained(t *testing.T) {
	p := newProject(t)
	p.fault = "a=fail"
	p.check(exitNotPassed, "-only=script")

	p.fault = ""
	p.check(exitNotPassed, "-only=script")
	p.wantStarted("a")
	p.wantStatus("a", flaky)

	p.change("change something else\n\nFixes: b")
	p.check(exitNotPassed, "-only=script", "-since=HEAD")
	p.wantStatus("a", flaky)

	p.explain("a")
	p.check(0, "-only=script")
	if !strings.Contains(p.output, "flaky: script a") {
		t.Errorf("the report doesn't list the flaky test:\n%s", p.output)
	}

	// The explanation was for the first failure only.
	p.change("change more")
	p.fault = "a=fail"
	p.check(exitNotPassed, "-only=script", "-since=HEAD")
	p.fault = ""
	p.check(exitNotPassed, "-only=script")
}

func TestCheck_FixClearsAFailureAndOtherResultsKeepTheirCommit(t *testing.T) {
	p := newProject(t)
	before := p.change("add a bug")
	p.fault = "a=fail"
	p.check(exitNotPassed, "-only=script")

	p.explain("a") // outside the soak, that excuses no failure
	p.check(exitNotPassed, "-only=script")

	advisedLine := strings.Split(p.output, `"`)[1]
	after := p.change("fix the bug\n\n" + advisedLine)
	p.fault = ""
	p.check(0, "-only=script")
	p.wantStarted("a")
	p.wantStatus("a", passed)

	if want := before + " (1), " + after + " (1)"; !strings.Contains(p.output, want) {
		t.Errorf("the report lacks %q:\n%s", want, p.output)
	}
}

func TestCheck_SinceRepeatsTheOldestResultsFirst(t *testing.T) {
	p := newProject(t)
	p.check(0, "-only=b")
	second := p.change("second")
	p.check(0, "-only=a")
	p.change("third")

	p.check(0, "-only=a", "-since="+second)
	p.wantStarted()
	p.check(0, "-only=tools", "-since=HEAD")
	p.wantStarted("b", "a")

	p.commit("only results")
	p.check(0, "-only=tools", "-since=HEAD")
	p.wantStarted()
}

func TestCheck_MinutesLeavesOutWhatDoesNotFit(t *testing.T) {
	p := newProject(t)

	p.check(0, "-only=package script", "-minutes=30")
	p.wantStarted("a", "b")
	if !strings.Contains(p.output, "INCOMPLETE: 2 left, for about 120 min") {
		t.Errorf("the report doesn't say what is left:\n%s", p.output)
	}

	p.check(exitNotPassed, "-only=none")
	p.wantStarted()
}

func TestCheck_SoakTakesNewSeedsAndKeepsItsFindings(t *testing.T) {
	p := newProject(t)
	p.check(0, "-part=soak")
	old := p.started
	p.check(0, "-part=soak")
	p.wantStarted()

	p.change("next release")
	p.check(0, "-part=soak", "-since=HEAD")
	if len(p.started) == 0 || slices.Contains(old, p.started[0]) || p.line(old[0]) != "" {
		t.Fatalf("seeds %v after %v, want new ones that replace them:\n%s", p.started, old, p.resultsText())
	}

	p.write(resultsPath, resultsHeader)
	p.fault = "1000=fail"
	p.check(exitNotPassed, "-part=soak")
	p.change("another release")
	p.check(exitNotPassed, "-part=soak", "-since=HEAD")

	p.explain("1000")
	p.check(0, "-part=soak")
	p.wantStatus("1000", failed)
}

func TestCheck_ExplainedSeedsMakeWayForNewOnes(t *testing.T) {
	p := newProject(t)
	p.fault = "1000=fail"
	p.check(exitNotPassed, "-part=soak")
	p.fault = ""
	p.check(exitNotPassed, "-part=soak")
	p.explain("1000")

	p.change("next release")
	p.check(0, "-part=soak", "-since=HEAD")
	p.wantStarted("1002", "1003")
	p.wantStatus("1000", flaky)
}

func TestCheck_ContinuesAfterAFuzzTestSavesItsInput(t *testing.T) {
	p := newProject(t)
	p.fault = "TestFirst=fuzz"
	p.check(exitNotPassed, "-only=unit")
	p.wantStatus("TestFirst", failed)
	p.wantStatus("TestLast", passed)
}

func TestCheck_RenamingATestClearsNoFailure(t *testing.T) {
	p := newProject(t)
	p.write(resultsPath, "script\trenamed\tfailed\t1\t0123abcd\nscript\tdeleted\tpassed\t1\t0123abcd\n")

	p.check(exitNotPassed, "-only=script")
	p.wantStatus("renamed", failed)
	if line := p.line("deleted"); line != "" {
		t.Errorf("the result of a deleted test was kept: %s", line)
	}
}

func TestCheck_RefusesBadInputAndKeepsTheResults(t *testing.T) {
	p := newProject(t)
	for _, arg := range []string{"-only=scirpt", "-part=all", "-since=0123abcd", "-minutes=-1", "-minutes=soon"} {
		p.check(exitError, arg)
		p.wantStarted()
	}

	const valid = "script a passed 1 0123abcd\n"
	for _, text := range []string{"<<<<<<< HEAD\n", valid + valid, "script a passed 1s 0123abcd\n"} {
		p.write(resultsPath, text)
		p.check(exitError)
		if got := p.resultsText(); got != text {
			t.Errorf("the results changed from %q to %q", text, got)
		}
	}
}

func TestCheck_RecordsNothingForUncommittedSources(t *testing.T) {
	p := newProject(t)
	p.fault = "TestFirst=edit"

	p.check(exitError, "-only=TestFirst")
	p.wantStarted("TestFirst")
	if line := p.line("TestFirst"); line != "" {
		t.Errorf("recorded %q, although the sources changed during the test", line)
	}

	p.check(exitError, "-only=script")
	p.wantStarted()
}
