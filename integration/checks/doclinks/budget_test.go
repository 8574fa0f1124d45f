package doclinks

import (
	"io/fs"
	"maps"
	"os"
	"regexp"
	"strings"
	"testing"
)

// The manual must stay short enough to read. Before you raise a limit, move reasons and internals to
// a design document. Reference pages are looked up, not read, and don't count. Words are counted as wc -w does.
const (
	maxPages        = 31
	maxWords        = 31500
	maxWordsPerPage = 4000
)

// generated matches a generated table, or the rest of a page that is generated as a whole.
var generated = regexp.MustCompile(`(?s)<!-- (Generated|metrics of).*?(<!-- [Ee]nd of.*?-->|\z)`)

func handWrittenWords(page string) int {
	return len(strings.Fields(generated.ReplaceAllString(page, "")))
}

// manual returns the text of each page, by its path below docs/.
func manual(t *testing.T) map[string]string {
	t.Helper()
	files, pages := os.DirFS("../../../docs"), map[string]string{}
	err := fs.WalkDir(files, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, ".md") {
			return err
		}
		text, err := fs.ReadFile(files, name)
		pages[name] = string(text)
		return err
	})
	if err != nil || len(pages) == 0 {
		t.Fatalf("found %d pages: %v", len(pages), err)
	}
	return pages
}

func TestManual_StaysWithinBudget(t *testing.T) {
	pages, total := manual(t), 0
	maps.DeleteFunc(pages, func(name, _ string) bool { return strings.HasPrefix(name, "reference/") })
	for name, text := range pages {
		words := handWrittenWords(text)
		if words > maxWordsPerPage {
			t.Errorf("docs/%s has %d hand-written words; the limit is %d", name, words, maxWordsPerPage)
		}
		total += words
	}
	t.Logf("%d pages, %d hand-written words", len(pages), total)
	if len(pages) > maxPages || total > maxWords {
		t.Errorf("the limits are %d pages and %d words", maxPages, maxWords)
	}
}

func TestManual_IndexListsEveryPage(t *testing.T) {
	pages := manual(t)
	for name := range pages {
		if name != "README.md" && !strings.Contains(pages["README.md"], "]("+name+")") {
			t.Errorf("docs/README.md doesn't list %s", name)
		}
	}
}

func TestHandWrittenWords_SkipsGeneratedParts(t *testing.T) {
	const page = "a <!-- metrics of x -->\nx\n<!-- end of metrics of x --> b <!-- Generated: y -->\ny y"
	if got := handWrittenWords(page); got != 2 {
		t.Errorf("got %d words, want 2", got)
	}
}
