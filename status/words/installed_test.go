package words

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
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

func requirePages(t *testing.T, m health.Manual) {
	t.Helper()
	for _, code := range healthcode.All() {
		e, _ := Explain(m, code)
		for _, page := range e.Pages {
			file, _, _ := strings.Cut(page, "#")
			if _, err := os.Stat(file); err != nil || !filepath.IsAbs(file) {
				t.Errorf("%s refers to %s, which isn't an installed file: %v", code, page, err)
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
		requirePages(t, health.ManualOf(programs[0]))
	}
}

func TestManualOf_FindsCheckout(t *testing.T) {
	program, err := filepath.Abs("../../bin/shimctl")
	if err != nil {
		t.Fatal(err)
	}
	requirePages(t, health.ManualOf(program))
}

func TestManualOf_NotInstalled(t *testing.T) {
	m := health.ManualOf(filepath.Join(t.TempDir(), "bin/shimctl"))
	e, _ := Explain(m, healthcode.ClusterSplit)
	if want := []string{"docs/recover/split.md"}; m != "" || !slices.Equal(e.Pages, want) {
		t.Errorf("the manual is %q, and the pages are %q; want none, and %q", m, e.Pages, want)
	}
}
