package site

import (
	"fmt"
	"slices"
	"testing"
)

// complaints records a test's errors.
type complaints struct {
	testing.TB
	errors []string
}

func (c *complaints) Errorf(format string, args ...any) {
	c.errors = append(c.errors, fmt.Sprintf(format, args...))
}

func TestPage_FindsCommandsAndReportsUnusedOnes(t *testing.T) {
	c := &complaints{TB: t}
	p := parsePage(c, "x.md", "Run `sudo a\n--flag`, then:\n\n    b |\n        c\n    d <<END\n    text\n    END\n\n"+
		"1. A step:\n\n       e\n       f\n\n   ```yaml\n   g: 1\n\n   h: 2\n   ```\n\n   More text.\n\n"+
		"Last:\n\n    i\n    j\n")
	got := []string{p.Command("sudo a"), p.Command("b |"), p.Command("d <<"), p.Block("f"), p.File("g:")}
	want := []string{"sudo a --flag", "b |\n    c", "d <<END\ntext\nEND", "e\nf", "g: 1\n\nh: 2\n"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	p.RequireAllUsed("j")
	if want := []string{"x.md has a command that no test runs: i"}; !slices.Equal(c.errors, want) {
		t.Errorf("got %q, want %q", c.errors, want)
	}
}

func TestCutSection_EndsAtTheNextSection(t *testing.T) {
	section, rest := cutSection(t, "# T\n\n## A\n\na\n\n### B\n\nb\n\n## C\n\nc\n", "A")
	if section != "\na\n\n### B\n\nb\n" || rest != "# T\n\n## C\n\nc\n" {
		t.Errorf("got the section %q and the rest %q", section, rest)
	}
}
