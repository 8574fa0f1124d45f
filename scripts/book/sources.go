package main

import (
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"regexp"
	"strings"
)

const (
	index     = "docs/README.md"
	changelog = "CHANGELOG.md"
)

var (
	// link matches a Markdown link's text, file and anchor, unless it is a URL or only an anchor.
	link = regexp.MustCompile(`\[([^\[\]]*)\]\(([^)\s:#]+)(#[^)\s]*)?\)`)
	// partHeader matches the header of a table in the index. Its first cell names a part of the manual.
	partHeader = regexp.MustCompile(`^\| *([^|\[]+?) *\| *\|$`)
)

// sitePath returns where a file of the repository is in mdBook's input, or false if it isn't part
// of the manual. The index must be at the top, because mdBook copies the first page there.
func sitePath(file string) (string, bool) {
	switch file {
	case index:
		return "index.md", true
	case changelog:
		return "changelog.md", true
	}
	return strings.CutPrefix(file, "docs/")
}

// sources returns the files of mdBook's input: pages, images and the table of contents.
func sources(repository fs.FS) (map[string][]byte, error) {
	files := map[string][]byte{}
	add := func(file string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || path.Ext(file) == ".go" {
			return err
		}

		data, err := fs.ReadFile(repository, file)
		if path.Ext(file) == ".md" {
			data = []byte(relink(repository, file, string(data)))
		}
		name, _ := sitePath(file)
		files[name] = data
		return err
	}
	for _, root := range []string{"docs", changelog} {
		if err := fs.WalkDir(repository, root, add); err != nil {
			return nil, err
		}
	}

	contents := summary(string(files["index.md"]))
	for name := range files {
		if path.Ext(name) == ".md" && !strings.Contains(contents, "]("+name+")") {
			return nil, fmt.Errorf("%s is in the first column of no table in %s: add a row", name, index)
		}
	}
	files["SUMMARY.md"] = []byte(contents)
	return files, nil
}

// relink adapts a page's links to the website's paths. A link to another file of the repository
// becomes text that names the file. A broken link stays, for check to report.
func relink(repository fs.FS, page, text string) string {
	from, _ := sitePath(page)

	return link.ReplaceAllStringFunc(text, func(original string) string {
		m := link.FindStringSubmatch(original)
		label, file, anchor := m[1], path.Join(path.Dir(page), m[2]), m[3]
		if _, err := fs.Stat(repository, file); err != nil {
			return original
		}

		to, inManual := sitePath(file)
		if !inManual {
			return fmt.Sprintf("%s (`%s` in the source)", label, file)
		}
		relative, err := filepath.Rel(path.Dir(from), to)
		if err != nil {
			return original
		}
		return fmt.Sprintf("[%s](%s%s)", label, relative, anchor)
	})
}

// summary returns mdBook's table of contents: a part for each table of the index, with the pages
// that its first column links to.
func summary(indexText string) string {
	var b strings.Builder
	b.WriteString("# Summary\n\n[The manual](index.md)\n")

	listed := map[string]bool{}
	for line := range strings.SplitSeq(indexText, "\n") {
		if m := partHeader.FindStringSubmatch(line); m != nil {
			fmt.Fprintf(&b, "\n# %s%s\n\n", strings.ToUpper(m[1][:1]), m[1][1:])
			continue
		}
		row, isRow := strings.CutPrefix(line, "|")
		if !isRow {
			continue
		}

		firstCell, _, _ := strings.Cut(row, "|")
		for _, m := range link.FindAllStringSubmatch(firstCell, -1) {
			label, page := m[1], m[2]
			if !listed[page] { // mdBook refuses duplicates
				listed[page] = true
				fmt.Fprintf(&b, "- [%s](%s)\n", label, page)
			}
		}
	}
	return b.String()
}
