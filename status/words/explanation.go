package words

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"kineshim/internal/health"
)

// Explanation is a code's entry in the manual, as plain text. Commands and names are in backquotes.
type Explanation struct {
	Meaning string `json:"meaning"`
	Remedy  string `json:"remedy"`
	// Pages are the paths of the pages that the texts refer to. A path may end with #heading.
	Pages []string `json:"pages,omitempty"`
}

var markdownLink = regexp.MustCompile(`\[([^\]]+)\]\(([^)]+)\)`)

// Explain returns a code's explanation. It reports false for an unknown code, such as a newer release's.
func Explain(m health.Manual, code health.Code) (Explanation, bool) {
	e, known := entryOf[code]
	if !known {
		return Explanation{}, false
	}
	return ExplainIn(m, health.CodesPage, e.Meaning, e.Remedy), true
}

// ExplainIn turns Markdown from a page of the manual into an explanation.
func ExplainIn(m health.Manual, page, meaning, remedy string) Explanation {
	e := Explanation{
		Meaning: markdownLink.ReplaceAllString(meaning, "$1"),
		Remedy:  markdownLink.ReplaceAllString(remedy, "$1"),
	}
	for _, link := range markdownLink.FindAllStringSubmatch(meaning+" "+remedy, -1) {
		cited := m.Locate(citedPage(page, link[2]))
		if !slices.Contains(e.Pages, cited) {
			e.Pages = append(e.Pages, cited)
		}
	}
	return e
}

// citedPage returns the target of a link in a page as messages cite it.
func citedPage(page, target string) string {
	if strings.HasPrefix(target, "#") {
		return page + target
	}
	return path.Join(path.Dir(page), target)
}
