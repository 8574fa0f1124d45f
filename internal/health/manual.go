package health

import (
	"os"
	"path/filepath"
	"regexp"
)

// Manual is the directory that contains the manual's docs/. It is empty if the manual isn't installed.
type Manual string

// CodesPage lists the codes. The links in their explanations are relative to it.
const CodesPage = "docs/recover/troubleshooting.md"

// InstalledManual finds the manual of the running program.
func InstalledManual() Manual {
	program, err := os.Executable()
	if err != nil {
		return ""
	}
	return ManualOf(program)
}

// ManualOf finds the manual that belongs to the program at PREFIX/bin/NAME. Packages and make install
// put it below the same prefix (deploy/packages/stage.sh). In a checkout, docs/ is next to bin/.
func ManualOf(program string) Manual {
	packageName := "kineshim"
	if filepath.Base(program) == "raftwitness" {
		packageName = "raftwitness"
	}

	prefix := filepath.Dir(filepath.Dir(program))
	for _, dir := range []string{filepath.Join(prefix, "share/doc", packageName), prefix} {
		if _, err := os.Stat(filepath.Join(dir, CodesPage)); err == nil {
			return Manual(dir)
		}
	}
	return ""
}

// citation matches a page that a message cites, unless it is the end of a longer path or of a URL.
var citation = regexp.MustCompile("(^|[\\s(`\"])(docs/[\\w/-]+\\.md)")

// CitesManual reports whether the text names a page by its relative path.
func CitesManual(text string) bool { return citation.MatchString(text) }

// Locate replaces each docs/… in text with the installed path. Use it only for display: a message
// that is stored or sent keeps the relative path, because its reader may be on another machine.
func (m Manual) Locate(text string) string {
	if m == "" {
		return text
	}
	return citation.ReplaceAllStringFunc(text, func(match string) string {
		parts := citation.FindStringSubmatch(match)
		return parts[1] + filepath.Join(string(m), parts[2])
	})
}
