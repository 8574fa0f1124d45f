package health

import (
	"slices"
	"testing"
)

func TestSanitized_CountsTheLinesThatItLeavesOut(t *testing.T) {
	many := slices.Repeat([]string{"line"}, maxLines+5)
	c := Report{{Details: many, Remedy: many}}.Sanitized().Sanitized()[0]

	want := append(slices.Clone(many[:maxLines-1]), "and 6 more")
	if !slices.Equal(c.Details, want) || !slices.Equal(c.Remedy, want) {
		t.Errorf("details = %q, remedy = %q; want %q", c.Details, c.Remedy, want)
	}
}
