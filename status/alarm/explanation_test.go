package alarm

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// The kinds are read from the source, so that one which is missing from Kinds is noticed too.
func TestKinds_AllAreExplained(t *testing.T) {
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}

	var declared []Kind
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range regexp.MustCompile(`\sKind = "(\w+)"`).FindAllSubmatch(source, -1) {
			declared = append(declared, Kind(match[1]))
		}
	}

	slices.Sort(declared)
	if listed := slices.Sorted(slices.Values(Kinds())); !slices.Equal(listed, declared) {
		t.Errorf("Kinds() = %v; want %v", listed, declared)
	}
	for _, k := range declared {
		if e := k.Explain(""); e.Meaning == "" || e.Remedy == "" {
			t.Errorf("the kind %s has no explanation", k)
		}
	}
}

func TestKind_ListsTheCodesThatCauseIt(t *testing.T) {
	for _, check := range healthcode.Checks {
		forHost := hostKind(health.Condition{Code: check.Code, Subject: "witness"}, "witness")
		for _, k := range []Kind{Kind(check.Alarm), forHost} {
			if k == "" {
				continue
			}
			if !slices.Contains(Kinds(), k) || !slices.Contains(k.Codes(), check.Code) {
				t.Errorf("%s causes the kind %s, which is unknown or doesn't list it", check.Code, k)
			}
		}
	}
}
