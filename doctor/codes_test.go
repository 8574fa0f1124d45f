package doctor

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The source is read, because other tests don't reach every problem. Those of status/words ensure that each
// constant of healthcode has an explanation.
func TestProblems_AllNameKnownCode(t *testing.T) {
	own, _ := filepath.Glob("*.go") // the patterns are valid
	below, _ := filepath.Glob("*/*.go")
	call := regexp.MustCompile(`\.(?:Warn|Fail)\(\s*([^,]*),`)

	calls := 0
	for _, file := range append(own, below...) {
		if strings.HasSuffix(file, "_test.go") || file == "takeover.go" { // Feed takes its codes from a table
			continue
		}
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}

		for _, match := range call.FindAllStringSubmatch(string(source), -1) {
			calls++
			if !strings.HasPrefix(match[1], "healthcode.") {
				t.Errorf("%s: the code %s is no constant of healthcode", file, match[1])
			}
		}
	}
	if calls == 0 {
		t.Error("no problems were found in the source")
	}
}
