package words

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"kineshim/internal/health/healthcode"
)

var update = flag.Bool("update", false, "rewrite the codes in docs/recover/troubleshooting.md")

func TestChecks_AreDocumented(t *testing.T) {
	const path, begin, end = "../../docs/recover/troubleshooting.md",
		"<!-- Generated: go test ./status/words -run Documented -update -->\n", "<!-- End of the generated part -->"
	var want strings.Builder
	want.WriteString("| code | impact | alarm | meaning and fix |\n|---|---|---|---|\n")
	sorted := slices.SortedFunc(slices.Values(healthcode.Checks), func(a, b healthcode.Check) int { return cmp.Compare(a.Code, b.Code) })
	for i, c := range sorted {
		if entryOf[c.Code].Meaning == "" || entryOf[c.Code].Remedy == "" || c.Impact == "" || i > 0 && c.Code == sorted[i-1].Code {
			t.Errorf("the row of %s is incomplete, or there are two", c.Code)
		}
		fmt.Fprintf(&want, "| `%s` | %s | %s | %s %s |\n", c.Code, strings.ReplaceAll(string(c.Impact), "_", " "),
			cmp.Or(c.Alarm, "-"), entryOf[c.Code].Meaning, entryOf[c.Code].Remedy)
	}
	page, err := os.ReadFile(path)
	before, rest, _ := strings.Cut(string(page), begin)
	got, after, found := strings.Cut(rest, end)
	switch {
	case err != nil || !found:
		t.Fatalf("%s lacks the generated part: %v", path, err)
	case *update:
		if err := os.WriteFile(path, []byte(before+begin+want.String()+end+after), 0o644); err != nil {
			t.Fatal(err)
		}
	case got != want.String():
		t.Error("docs/recover/troubleshooting.md is out of date: go test ./status/words -run Documented -update")
	}
}
