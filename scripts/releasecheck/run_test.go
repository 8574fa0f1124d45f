// Package releasecheck tests the script behind make release-check, on a small project of its own.
package releasecheck

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"kineshim/testkit/testenv"
)

// The second suite runs $SECOND, so that a test decides what it does.
const makefile = `
first:
	@echo first >>../ran
	@echo '--- PASS: TestFirst (0.00s)'
second:
	@echo second >>../ran
	@eval "$$SECOND"
`

type project struct {
	t   *testing.T
	dir string
}

func newProject(t *testing.T) project {
	testenv.Program(t, "git")
	testenv.Program(t, "make")
	p := project{t, filepath.Join(t.TempDir(), "checkout")}
	p.must(os.Mkdir(p.dir, 0o755))
	p.git("init")
	p.commit("Makefile", makefile)
	p.commit("suites.txt", "# comment\none first\ntwo second\n")
	p.commit("a_test.go", "func TestFirst(t *testing.T) {}\n")
	return p
}

func (p project) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p project) git(args ...string) {
	p.t.Helper()
	cmd := exec.Command("git", "-c", "user.name=test", "-c", "user.email=test@example.com")
	cmd.Args = append(cmd.Args, args...)
	cmd.Dir = p.dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + p.dir}
	p.must(cmd.Run())
}

func (p project) commit(name, content string) {
	p.t.Helper()
	p.must(os.WriteFile(filepath.Join(p.dir, name), []byte(content), 0o644))
	p.git("add", name)
	p.git("commit", "-m", name)
}

// run is one invocation of the script, and what is expected of it.
type run struct {
	only, second string
	code         int
	// ran lists the targets that run, and output is a regular expression.
	ran, output string
}

func (p project) expect(r run) {
	p.t.Helper()
	script, err := filepath.Abs("run.sh")
	p.must(err)
	ranFile := filepath.Join(p.dir, "..", "ran")
	p.must(os.WriteFile(ranFile, nil, 0o644))
	cmd := exec.Command(script, strings.Fields("suites.txt ../out "+r.only)...)
	cmd.Dir = p.dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "SECOND=" + r.second}
	out, _ := cmd.CombinedOutput() // the exit code is checked below
	targets, err := os.ReadFile(ranFile)
	p.must(err)
	ran := strings.Join(strings.Fields(string(targets)), " ")
	code := cmd.ProcessState.ExitCode()
	if code != r.code || ran != r.ran || !regexp.MustCompile(r.output).Match(out) {
		p.t.Fatalf("want %+v; it ran %q, and exited with %d:\n%s", r, ran, code, out)
	}
}

func TestRun_ResumesOnTheSameCommit(t *testing.T) {
	p := newProject(t)
	p.expect(run{only: "none", output: `one +not run`})
	p.expect(run{second: "false", code: 1, ran: "first second", output: `one +passed +[0-9a-f]{8}.*\ntwo +FAILED`})
	p.expect(run{ran: "second", output: `two +passed`})
	p.expect(run{})
	p.expect(run{only: "one", ran: "first"})
	p.commit("fix", "")
	p.expect(run{only: "two", ran: "second"})
	p.expect(run{ran: "first"})
	p.expect(run{only: "one three", code: 2, output: "choose from one two"})
}

func TestRun_CountsNoResultOfChangedCheckout(t *testing.T) {
	p := newProject(t)
	p.expect(run{ran: "first second"})
	p.expect(run{only: "two", second: "touch edited", code: 2, ran: "second", output: "differs from commit"})
	p.expect(run{only: "none", output: `two +interrupted`})
	p.expect(run{code: 2, output: "differs from commit"})
}

func TestRun_FailsIfNoSuiteRunsATest(t *testing.T) {
	p := newProject(t)
	p.commit("b_test.go", "func TestSecond(t *testing.T) {}\n")
	p.expect(run{second: "echo '--- SKIP: TestSecond'", code: 1, ran: "first second", output: `:\nTestSecond\n$`})
}

func TestSuites_IncludeEveryTarget(t *testing.T) {
	targets, err := os.ReadFile("../make/suites.mk")
	if err != nil {
		t.Fatal(err)
	}
	suites, err := os.ReadFile("suites.txt")
	if err != nil {
		t.Fatal(err)
	}
	documented := regexp.MustCompile(`(?m)^([a-z0-9-]+):.*## `).FindAllStringSubmatch(string(targets), -1)
	if len(documented) == 0 {
		t.Fatal("found no targets")
	}
	for _, match := range documented {
		target := match[1]
		if target == "lab-clean" || target == "soak" { // soak repeats other suites for hours
			continue
		}
		if !regexp.MustCompile(`(?m)^\S+ +` + target + `( |$)`).Match(suites) {
			t.Errorf("make %s is missing from suites.txt", target)
		}
	}
}
