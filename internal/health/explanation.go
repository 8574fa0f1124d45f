package health

import (
	"path"
	"regexp"
	"slices"
	"strings"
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
func (m Manual) Explain(code Code) (Explanation, bool) {
	check, known := byCode[code]
	if !known {
		return Explanation{}, false
	}

	e := Explanation{
		Meaning: markdownLink.ReplaceAllString(check.Meaning, "$1"),
		Remedy:  markdownLink.ReplaceAllString(check.Remedy, "$1"),
	}
	for _, link := range markdownLink.FindAllStringSubmatch(check.Meaning+" "+check.Remedy, -1) {
		page := m.Locate(citedPage(link[2]))
		if !slices.Contains(e.Pages, page) {
			e.Pages = append(e.Pages, page)
		}
	}
	return e, true
}

// citedPage returns the target of a link in codesPage as messages cite it.
func citedPage(target string) string {
	if strings.HasPrefix(target, "#") {
		return codesPage + target
	}
	return path.Join(path.Dir(codesPage), target)
}
