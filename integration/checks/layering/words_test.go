package layering

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// wording are the folders that may give a condition its sentences, or copy them. Only shimctl links doctor.
var wording = []string{"internal/health", "proto", "status/words", "status/collector", "status/healthtest", "doctor"}

var wordsACondition = regexp.MustCompile(
	`\)\.\s*Say\(|\.\s*(Because|OrElse|IfLasting)\(|health\.Condition\{[^}]*Summary:`)

func TestParts_ReportParametersInsteadOfSentences(t *testing.T) {
	files := 0
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		source, err := os.ReadFile(path)
		pkg := "kineshim" + strings.TrimPrefix(filepath.Dir(path), root)
		if err != nil || !strings.Contains(string(source), `"kineshim/internal/health"`) || isWithin(pkg, wording...) {
			return err
		}

		files++
		if match := wordsACondition.Find(source); match != nil {
			t.Errorf("%s has %q: return a type of package observed, and word it in status/words", path, match)
		}
		return nil
	})
	if err != nil || files < 50 {
		t.Errorf("%d files: %v", files, err)
	}
}

// Otherwise, rewording a remedy would relink their tests.
func TestParts_DoNotLinkTheWords(t *testing.T) {
	parts := slices.Concat(core, []string{
		"backup", "databases", "k3s", "restarts", "vip", "volumes", "workloads", "internal", "proto",
	})
	for pkg, deps := range listPackages(t, "Deps", parts...) {
		if slices.Contains(deps, "kineshim/status/words") {
			t.Errorf("%s links status/words", pkg)
		}
	}
}
