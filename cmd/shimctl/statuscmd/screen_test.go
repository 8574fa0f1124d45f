package statuscmd

import "testing"

func TestFit_TruncatesOnShortTerminal(t *testing.T) {
	const text = "first\nsecond line\nthird\n"
	for _, c := range []struct {
		columns, rows int
		want          string
	}{
		{0, 0, text}, {80, 4, text}, {80, 3, "first\n...\n"}, {6, 5, text}, {6, 4, "first\n...\n"},
		{5, 6, text}, {5, 2, "...\n"},
	} {
		if got := fit(text, c.columns, c.rows); got != c.want {
			t.Errorf("%d x %d: %q, want %q", c.columns, c.rows, got, c.want)
		}
	}
}
