package health

import "testing"

func TestManual_Locate(t *testing.T) {
	const page = "docs/recover/split.md"
	for text, want := range map[string]string{
		page:                             "/$1/" + page,
		"see " + page + ". (" + page:     "see /$1/" + page + ". (/$1/" + page,
		"in /usr/share/doc/x/" + page:    "in /usr/share/doc/x/" + page,
		"https://example.org/" + page:    "https://example.org/" + page,
		"the claim docs/data has failed": "the claim docs/data has failed",
	} {
		if got := Manual("/$1").Locate(text); got != want {
			t.Errorf("Locate(%q) = %q; want %q", text, got, want)
		}
	}
}
