package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"kineshim/testkit/testenv"
)

// childEnv makes this test binary the check of the sample project, so that a test can kill it.
const childEnv = "RELEASECHECK_CHILD"

func TestMain(m *testing.M) {
	if os.Getenv(childEnv) != "" {
		os.Exit(exitCode(run(samplePlan(), os.Args[1:], os.Stdout)))
	}
	os.Exit(m.Run())
}

// sampleTests are the tests of the sample project's suite "unit", in the order in which they run.
var sampleTests = []string{"TestFirst", "TestRows/row1", "TestRows/row10", "TestLast"}

func samplePlan() plan {
	return plan{
		prepare:       "true",
		excluded:      map[string]string{"TestCost": "a measurement"},
		acceptedSkips: []string{"needs a newer kernel"},
		suites: []*suite{
			{name: "unit", areas: "sample", dir: ".", command: `go test "$@" .`, guess: time.Second,
				tests: sampleTests, core: sampleTests[:2]},
			{name: "package", command: `go test "$@" -run "$TEST" .`, guess: time.Hour, tests: []string{".", "Nothing"}},
			{name: "script", areas: "tools", command: sampleScript, guess: time.Second, tests: []string{"a", "b"}},
			{name: "random", command: sampleScript, guess: time.Second, soakFor: 2 * time.Second},
		},
	}
}

const sampleScript = `echo "$TEST" >>"$JOURNAL"; [[ $FAULT != "$TEST=fail" ]]`

// project is a git repository with the tests in testdata/sample.go.
type project struct {
	t   *testing.T
	dir string
	// fault is the name of a test, "=", and what that test does wrong.
	fault string
	// output and started are from the latest check. The tests themselves report that they started.
	output  string
	started []string
}

func newProject(t *testing.T) *project {
	testenv.Slow(t, "builds a sample project")
	testenv.Program(t, "git")
	t.Parallel()

	source, err := os.ReadFile("testdata/sample.go")
	must(t, err)

	p := &project{t: t, dir: t.TempDir()}
	p.git("init")
	p.write("go.mod", "module sample\n")
	p.write(".gitignore", "/dist/\n")
	p.write("sample_test.go", string(source))
	p.write(resultsPath, resultsHeader)
	p.commit("start")
	return p
}

func (p *project) git(args ...string) string {
	p.t.Helper()
	identity := []string{"-C", p.dir, "-c", "user.name=test", "-c", "user.email=test@example.com"}
	out, err := exec.Command("git", append(identity, args...)...).CombinedOutput()
	if err != nil {
		p.t.Fatalf("git %v: %v: %s", args, err, out)
	}
	return strings.TrimSpace(string(out))
}

func (p *project) write(name, text string) {
	path := filepath.Join(p.dir, name)
	must(p.t, os.MkdirAll(filepath.Dir(path), 0o755))
	must(p.t, os.WriteFile(path, []byte(text), 0o644))
}

func (p *project) commit(message string) (hash string) {
	p.git("add", ".")
	p.git("commit", "-m", message)
	return p.git("rev-parse", "HEAD")[:hashLength]
}

// change commits a change of the sources.
func (p *project) change(message string) (hash string) {
	p.write("CHANGES", message)
	return p.commit(message)
}

func (p *project) command(journal string, args ...string) *exec.Cmd {
	self, err := os.Executable()
	must(p.t, err)

	cmd := exec.Command(self, args...)
	cmd.Dir = p.dir
	cmd.Env = append(os.Environ(), childEnv+"=1", "JOURNAL="+journal, "FAULT="+p.fault, "GOTMPDIR="+p.t.TempDir())
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	return cmd
}

// check runs the check, which must exit with the code.
func (p *project) check(wantCode int, args ...string) {
	p.t.Helper()
	journal := filepath.Join(p.t.TempDir(), "journal")
	must(p.t, os.WriteFile(journal, nil, 0o644))

	cmd := p.command(journal, args...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != wantCode {
		p.t.Fatalf("check %v: %v, want exit code %d:\n%s", args, err, wantCode, out)
	}

	started, err := os.ReadFile(journal)
	must(p.t, err)
	p.output, p.started = string(out), strings.Fields(string(started))
}

func (p *project) wantStarted(want ...string) {
	p.t.Helper()
	if !slices.Equal(p.started, want) {
		p.t.Fatalf("started %v, want %v:\n%s", p.started, want, p.output)
	}
}

func (p *project) resultsText() string {
	text, err := os.ReadFile(filepath.Join(p.dir, resultsPath))
	must(p.t, err)
	return string(text)
}

// line returns the test's line in the results, or "".
func (p *project) line(name string) string {
	for line := range strings.Lines(p.resultsText()) {
		if strings.Contains(line, "\t"+name+"\t") {
			return strings.TrimSpace(line)
		}
	}
	return ""
}

func (p *project) wantStatus(name, want string) {
	p.t.Helper()
	if line := p.line(name); !strings.Contains(line, "\t"+want+"\t") {
		p.t.Fatalf("the result of %s is %q, want %s:\n%s", name, line, want, p.output)
	}
}

// explain edits the results as an editor may, with spaces and CRLF.
func (p *project) explain(name string) {
	line := p.line(name)
	p.write(resultsPath, strings.Replace(p.resultsText(), line, line+"  the mirror was down\r", 1))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
