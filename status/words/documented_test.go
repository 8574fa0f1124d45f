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

// codeTables returns the table of the health report's codes, and that of doctor's own.
func codeTables(t *testing.T) string {
	checks := "| code | impact | alarm | meaning and fix |\n|---|---|---|---|\n"
	doctor := "\nOnly `shimctl doctor` reports these. They cause no alarm.\n\n| code | meaning and fix |\n|---|---|\n"

	all := healthcode.All()
	for i, code := range all {
		e, check, isDoctors := entryOf[code], healthcode.Lookup(code), slices.Contains(healthcode.DoctorOnly, code)
		if e.Meaning == "" || e.Remedy == "" || check.Impact == "" && !isDoctors || i > 0 && code == all[i-1] {
			t.Errorf("the row of %s is incomplete, or there are two", code)
		}

		if isDoctors {
			doctor += fmt.Sprintf("| `%s` | %s %s |\n", code, e.Meaning, e.Remedy)
			continue
		}
		checks += fmt.Sprintf("| `%s` | %s | %s | %s %s |\n", code, strings.ReplaceAll(string(check.Impact), "_", " "),
			cmp.Or(check.Alarm, "-"), e.Meaning, e.Remedy)
	}
	return checks + doctor
}

func TestChecks_AreDocumented(t *testing.T) {
	const path, begin, end = "../../docs/recover/troubleshooting.md",
		"<!-- Generated: go test ./status/words -run Documented -update -->\n", "<!-- End of the generated part -->"
	want := codeTables(t)

	page, err := os.ReadFile(path)
	before, rest, _ := strings.Cut(string(page), begin)
	got, after, found := strings.Cut(rest, end)
	switch {
	case err != nil || !found:
		t.Fatalf("%s lacks the generated part: %v", path, err)
	case *update:
		if err := os.WriteFile(path, []byte(before+begin+want+end+after), 0o644); err != nil {
			t.Fatal(err)
		}
	case got != want:
		t.Error("docs/recover/troubleshooting.md is out of date: go test ./status/words -run Documented -update")
	}
}
