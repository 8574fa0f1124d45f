package health

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"kineshim/testkit/testenv"
)

// stage runs the script from which packages and make install take their files, with empty programs.
func stage(t *testing.T, name, root, prefix string) {
	if err := testenv.DependOn("../../deploy", "../../docs", "../../CHANGELOG.md"); err != nil {
		t.Fatal(err)
	}

	binaries := t.TempDir()
	for _, program := range []string{"kineshim", "shimctl", "raftwitness"} {
		for _, file := range []string{program, program + ".licenses"} {
			if err := os.WriteFile(filepath.Join(binaries, file), nil, 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}

	cmd := exec.CommandContext(t.Context(), "../../deploy/packages/stage.sh", name, binaries, root, prefix)
	cmd.Env = append(os.Environ(), "MANUAL=true")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("stage.sh: %v\n%s", err, out)
	}
}

func requirePages(t *testing.T, m Manual) {
	t.Helper()
	for _, check := range Checks {
		e, _ := m.Explain(check.Code)
		for _, page := range e.Pages {
			file, _, _ := strings.Cut(page, "#")
			if _, err := os.Stat(file); err != nil || !filepath.IsAbs(file) {
				t.Errorf("%s refers to %s, which isn't an installed file: %v", check.Code, page, err)
			}
		}
	}
}

func TestManualOf_FindsWhatIsInstalled(t *testing.T) {
	for _, c := range []struct{ name, prefix, program string }{
		{"kineshim", "/usr", "shimctl"},
		{"kineshim", "/opt/k+s", "kineshim"},
		{"raftwitness", "/usr/local", "raftwitness"},
	} {
		root := t.TempDir()
		stage(t, c.name, root, c.prefix)

		programs, err := filepath.Glob(filepath.Join(root, c.prefix, "*", c.program))
		if err != nil || len(programs) == 0 {
			t.Fatalf("%s isn't installed below %s: %v", c.program, c.prefix, err)
		}
		requirePages(t, ManualOf(programs[0]))
	}
}

func TestManualOf_FindsCheckout(t *testing.T) {
	program, err := filepath.Abs("../../bin/shimctl")
	if err != nil {
		t.Fatal(err)
	}
	requirePages(t, ManualOf(program))
}

func TestManualOf_NotInstalled(t *testing.T) {
	m := ManualOf(filepath.Join(t.TempDir(), "bin/shimctl"))
	e, _ := m.Explain(ClusterSplit)
	if want := []string{"docs/recover/split.md"}; m != "" || !slices.Equal(e.Pages, want) {
		t.Errorf("the manual is %q, and the pages are %q; want none, and %q", m, e.Pages, want)
	}
}

func TestManual_Locate(t *testing.T) {
	const page = "docs/recover/split.md"
	for text, want := range map[string]string{
		page:                             "/$1/" + page,
		"see " + page + ". (" + page:     "see /$1/" + page + ". (/$1/" + page,
		"in /usr/share/doc/x/" + page:    "in /usr/share/doc/x/" + page,
		"https://example.org/" + page:    "https://example.org/" + page,
		"the claim docs/data has failed": "the claim docs/data has failed",
	} {
		if got := Manual("/$1").Locate(text); got != want {
			t.Errorf("Locate(%q) = %q; want %q", text, got, want)
		}
	}
}

func TestManual_ExplainsEveryCodeWithoutMarkup(t *testing.T) {
	for _, check := range Checks {
		e, ok := Manual("/doc").Explain(check.Code)
		if !ok || e.Meaning == "" || e.Remedy == "" || strings.Contains(e.Meaning+e.Remedy, "](") {
			t.Errorf("Explain(%s) = %+v, %v", check.Code, e, ok)
		}
	}
	if _, ok := Manual("/doc").Explain("of_a_newer_release"); ok {
		t.Error("an unknown code has an explanation")
	}
}

// The codes are read from the source, so that one without a row in Checks is noticed.
func TestCodes_AllHaveCheck(t *testing.T) {
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}

	declared := 0
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range regexp.MustCompile(`\sCode = "(\w+)"`).FindAllSubmatch(source, -1) {
			declared++
			if _, ok := Manual("").Explain(Code(match[1])); !ok {
				t.Errorf("the code %s has no explanation", match[1])
			}
		}
	}
	if declared != len(Checks) {
		t.Errorf("%d codes are declared, and there are %d checks", declared, len(Checks))
	}
}
