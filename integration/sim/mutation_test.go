package sim

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A mutant is production code with one rule broken. All mutants are patched into one build, through
// go's -overlay, and the environment variable SIM_MUTANT switches one on. The checkout doesn't
// change, and the product has no hooks for this.

// mutant is a broken rule, and the test that must fail without it.
type mutant struct {
	name, rule string
	killer     killer
	patches    []patch
}

// killer is a test of a package.
type killer struct {
	pkg, test string
}

// byScenario names the beginning of a scenario's name.
func byScenario(name string) killer {
	return killer{pkg: "integration/sim", test: "TestSimulation/scenario/^" + strings.ReplaceAll(name, " ", "_")}
}

// byRandomHistories runs short histories with new seeds, or from SIM_FROM, for at most
// searchMinutes.
var byRandomHistories = killer{pkg: "integration/sim", test: "TestExplore/./short"}

const searchMinutes = 10

// patch replaces the only occurrence of code in a package. In replacement, $0 is that code, and
// MUTANT is true while the mutant is on. White space doesn't have to match.
type patch struct{ pkg, code, replacement string }

// never and always override a condition, before inserts statements, and skip removes one.
func never(pkg, condition string) patch  { return patch{pkg, condition, "($0 && !MUTANT)"} }
func always(pkg, condition string) patch { return patch{pkg, condition, "($0 || MUTANT)"} }
func skip(pkg, statement string) patch   { return patch{pkg, statement, "if !MUTANT { $0 }"} }

func before(pkg, code, statements string) patch {
	return patch{pkg, code, "if MUTANT { " + statements + " }\n$0"}
}

// inside inserts statements after code, which ends with an opening brace.
func inside(pkg, code, statements string) patch {
	return patch{pkg, code, "$0\nif MUTANT { " + statements + " }\n"}
}

// root is the checkout.
const root = "../.."

// overlay has the patched files by their paths below root.
type overlay map[string]string

func (o overlay) apply(name string, p patch) error {
	pattern := regexp.MustCompile(strings.Join(strings.Fields(regexp.QuoteMeta(p.code)), `\s*`))
	files, _ := filepath.Glob(filepath.Join(root, p.pkg, "*.go")) // the pattern is valid
	found := 0
	for _, file := range files {
		original, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		if strings.HasSuffix(file, "_test.go") || !pattern.Match(original) {
			continue
		}
		found += len(pattern.FindAllIndex(original, -1))
		text := cmp.Or(o[file], string(original))
		if !pattern.MatchString(text) {
			return fmt.Errorf("another mutant has patched part of %q", p.code)
		}
		o[file] = pattern.ReplaceAllString(text, strings.ReplaceAll(p.replacement, "MUTANT", `(mutant == "`+name+`")`))
	}
	if found != 1 {
		return fmt.Errorf("%s has %q %d times, not once: update the patch", p.pkg, p.code, found)
	}
	// Some packages must not import os, but this build is only for tests.
	o[filepath.Join(root, p.pkg, "mutant.go")] = fmt.Sprintf(
		"package %s\nimport \"os\"\nvar mutant = os.Getenv(\"SIM_MUTANT\")\n", filepath.Base(p.pkg))
	return nil
}

// write stores the overlay in dir, and returns the argument for go.
func (o overlay) write(dir string) (flag string, err error) {
	replace := map[string]string{}
	for file, text := range o {
		original, err := filepath.Abs(file)
		if err != nil {
			return "", err
		}
		replace[original] = filepath.Join(dir, fmt.Sprint(len(replace), ".go"))
		if err := os.WriteFile(replace[original], []byte(text), 0o600); err != nil {
			return "", err
		}
	}
	index, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	return "-overlay=" + filepath.Join(dir, "overlay.json"), os.WriteFile(filepath.Join(dir, "overlay.json"), index, 0o600)
}

// scenarioAttempts is how many seeds a scenario gets to kill its mutant: its timing is partly
// random.
const scenarioAttempts = 6

var allMutants = slices.Concat(mutants, honestMutants, copyMutants, lostWALMutants, exploredMutants, searchMutants,
	pausedVMMutants)

func TestMutantsAreKilled(t *testing.T) { killAll(t, allMutants) }

func killAll(t *testing.T, mutants []mutant) {
	files, dir := overlay{}, t.TempDir()
	for _, m := range mutants {
		for _, p := range m.patches {
			if err := files.apply(m.name, p); err != nil {
				t.Errorf("mutant %s: %v", m.name, err)
			}
		}
	}
	flag, err := files.write(dir)
	if err != nil || t.Failed() {
		t.Fatal(err)
	}
	if os.Getenv("SIM_MUTANTS") == "" {
		t.Skip("all patches apply; to build and test them, run make sim MUTANTS=1")
	}
	programs := map[string]string{}
	for _, m := range mutants {
		t.Run(m.name, func(t *testing.T) {
			program := programs[m.killer.pkg]
			if program == "" {
				program = filepath.Join(dir, fmt.Sprint(len(programs), ".test"))
				build := exec.CommandContext(t.Context(), "go", "test", flag,
					"-vet=off", "-c", "-o", program, "kineshim/"+m.killer.pkg)
				if out, err := build.CombinedOutput(); err != nil {
					t.Fatalf("build %s with all mutants: %v\n%s", m.killer.pkg, err, out)
				}
				programs[m.killer.pkg] = program
			}
			t.Parallel()
			m.kill(t, program)
		})
	}
}

// failure finds the reason in the output of a failed test.
var failure = regexp.MustCompile(`VIOLATION: .*|(?m:^\s+\w+_test\.go:\d+: .*)`)

// lossOfWrites matches the violations that the search must find.
var lossOfWrites = regexp.MustCompile(`acknowledged writes|only intact copy`)

// kill requires that the killer fails with the mutant on. That it passes otherwise is checked by its
// own run.
func (m mutant) kill(t *testing.T, program string) {
	attempts := scenarioAttempts
	if m.killer == byRandomHistories || m.killer == byExploration {
		attempts = 1
	}

	for seed := 1; seed <= attempts; seed++ {
		run := exec.CommandContext(t.Context(), program, "-test.run", m.killer.test, "-test.failfast")
		run.Dir = filepath.Join(root, m.killer.pkg)
		run.Env = append(os.Environ(), "SIM_MUTANT="+m.name, fmt.Sprint("SIM_SEED=", seed))
		if m.killer == byRandomHistories {
			run.Env = append(run.Env, "SIM_SEED=", fmt.Sprint("SIM_MINUTES=", searchMinutes))
		}
		if m.killer == byExploration {
			run.Env = append(run.Env, "KINESHIM_LONG=1")
		}

		out, err := run.CombinedOutput()
		if reason := failure.Find(out); err != nil && reason != nil {
			if m.killer == byRandomHistories && !lossOfWrites.Match(reason) {
				t.Fatalf("the search has found something other than the mutant:\n%s", out)
			}
			if m.killer == byExploration && !strings.Contains(string(reason), "VIOLATION") {
				t.Fatalf("the search has failed without a violation:\n%s", out)
			}
			t.Logf("killed at attempt %d: %s", seed, reason)
			return
		}
		if err != nil || strings.Contains(string(out), "no tests to run") {
			t.Fatalf("%s didn't run properly: %v\n%s", m.killer.test, err, out)
		}
	}
	t.Errorf("%s passes although this rule is broken: %s", m.killer.test, m.rule)
}
