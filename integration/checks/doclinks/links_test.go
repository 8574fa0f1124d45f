package doclinks

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

var (
	codeBlock   = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	link        = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading     = regexp.MustCompile(`(?m)^#+ (.*)$`)
	punctuation = regexp.MustCompile(`[^\pL\pN _-]`)
)

// prose returns a Markdown file without its fenced code blocks.
func prose(files fs.FS, name string) (string, error) {
	text, err := fs.ReadFile(files, name)
	return codeBlock.ReplaceAllString(string(text), ""), err
}

// anchors returns the anchors that GitHub derives from the headings.
func anchors(text string) (all []string) {
	for _, h := range heading.FindAllStringSubmatch(text, -1) {
		all = append(all, strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(h[1]), ""), " ", "-"))
	}
	return all
}

// resolves reports whether a relative link in the file from leads to a file, and to a heading if it
// has an anchor.
func resolves(files fs.FS, from, target string) bool {
	name, anchor, _ := strings.Cut(target, "#")
	if name == "" {
		name = from
	} else {
		name = path.Join(path.Dir(from), name)
	}
	if anchor == "" {
		_, err := fs.Stat(files, name)
		return err == nil
	}
	text, err := prose(files, name)
	return err == nil && slices.Contains(anchors(text), anchor)
}

// brokenLinks returns the relative links that don't resolve, and how many it checked.
func brokenLinks(t *testing.T, files fs.FS) (broken []string, checked int) {
	t.Helper()
	err := fs.WalkDir(files, ".", func(name string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case e.IsDir() && slices.Contains([]string{".git", "bin", "dist", "run"}, name):
			return fs.SkipDir
		case path.Ext(name) != ".md":
			return nil
		}
		text, err := prose(files, name)
		for _, l := range link.FindAllStringSubmatch(text, -1) {
			if strings.Contains(l[1], ":") { // an absolute URL
				continue
			}
			checked++
			if !resolves(files, name, l[1]) {
				broken = append(broken, fmt.Sprintf("%s: %s", name, l[1]))
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return broken, checked
}

func TestLinks_Resolve(t *testing.T) {
	broken, checked := brokenLinks(t, os.DirFS("../../.."))
	if checked == 0 {
		t.Fatal("found no links")
	}
	for _, l := range broken {
		t.Errorf("broken link in %s", l)
	}
}

func TestLinks_ReportsMissingFilesAndAnchors(t *testing.T) {
	broken, _ := brokenLinks(t, fstest.MapFS{
		"a.md":      {Data: []byte("[ok](docs/b.md#1-kines-table) [file](c.md) [anchor](docs/b.md#comment)")},
		"docs/b.md": {Data: []byte("## 1. kine's `table`\n```\n# comment\n```\n[ok](../a.md) [own](#none)")},
	})
	if want := []string{"a.md: c.md", "a.md: docs/b.md#comment", "docs/b.md: #none"}; !slices.Equal(broken, want) {
		t.Errorf("got %q, want %q", broken, want)
	}
}
