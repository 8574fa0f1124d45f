package doclinks

import (
	"io/fs"
	"os"
	"strings"
	"testing"
)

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

func TestManual_IndexListsEveryPage(t *testing.T) {
	pages := manual(t)
	for name := range pages {
		if name != "README.md" && !strings.Contains(pages["README.md"], "]("+name+")") {
			t.Errorf("docs/README.md doesn't list %s", name)
		}
	}
}
