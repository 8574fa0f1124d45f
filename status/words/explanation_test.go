package words

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

func TestExplain_KnowsEveryCodeWithoutMarkup(t *testing.T) {
	for _, code := range healthcode.All() {
		e, ok := Explain("/doc", code)
		if !ok || e.Meaning == "" || e.Remedy == "" || strings.Contains(e.Meaning+e.Remedy, "](") {
			t.Errorf("Explain(%s) = %+v, %v", code, e, ok)
		}
	}
	if _, ok := Explain("/doc", "of_a_newer_release"); ok {
		t.Error("an unknown code has an explanation")
	}
}

// The codes are read from the source, so that one that is neither in Checks nor in DoctorOnly is noticed.
func TestCodes_AllHaveCheck(t *testing.T) {
	files, err := filepath.Glob("../../internal/health/healthcode/*.go")
	if err != nil {
		t.Fatal(err)
	}

	declared := 0
	for _, file := range append(files, "../../internal/health/condition.go") {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range regexp.MustCompile(`[\s.]Code\s= "(\w+)"`).FindAllSubmatch(source, -1) {
			declared++
			if _, ok := Explain("", health.Code(match[1])); !ok {
				t.Errorf("the code %s has no explanation", match[1])
			}
		}
	}
	if listed := len(healthcode.All()); declared != listed {
		t.Errorf("%d codes are declared, and %d are listed", declared, listed)
	}
}
