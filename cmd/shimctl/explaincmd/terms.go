package explaincmd

import (
	"regexp"
	"strings"

	"go.yaml.in/yaml/v4"

	"kineshim/deploy"
	"kineshim/docs"
	"kineshim/internal/health"
	"kineshim/status/words"
)

// termEntry explains a term of the glossary, or an alert of Prometheus.
type termEntry struct {
	Name string `json:"name"`
	words.Explanation
}

var (
	// glossaryRow matches the terms and their meaning. A row may define several terms together.
	glossaryRow = regexp.MustCompile(`(?m)^\| (\*\*.*?) \| (.*) \|$`)
	boldTerm    = regexp.MustCompile(`\*\*(.+?)\*\*`)
	// placeholder matches what Prometheus fills in, and the name of that value.
	placeholder = regexp.MustCompile(`\{\{[^$}]*\$(?:labels\.)?(\w+)[^}]*\}\}`)
)

func glossary(manual health.Manual) (all []termEntry) {
	_, table, _ := strings.Cut(docs.Glossary, "\n## Glossary\n")
	for _, row := range glossaryRow.FindAllStringSubmatch(table, -1) {
		meaning := strings.ReplaceAll(row[1]+": "+row[2], "**", "")
		explanation := words.ExplainIn(manual, docs.GlossaryPage, meaning, "")
		explanation.Pages = append(explanation.Pages, manual.Locate(docs.GlossaryPage+"#glossary"))

		for _, term := range boldTerm.FindAllStringSubmatch(row[1], -1) {
			all = append(all, termEntry{term[1], explanation})
		}
	}
	return all
}

func alerts(manual health.Manual) (all []termEntry) {
	var file struct {
		Groups []struct {
			Rules []struct {
				Alert       string
				Annotations struct{ Summary, Action string }
			}
		}
	}
	if err := yaml.Unmarshal(deploy.Alerts, &file); err != nil {
		panic(err) // the file is part of this program, and the tests read it
	}

	for _, group := range file.Groups {
		for _, rule := range group.Rules {
			all = append(all, termEntry{rule.Alert, words.Explanation{
				Meaning: placeholder.ReplaceAllString(rule.Annotations.Summary, "<$1>"),
				Remedy:  placeholder.ReplaceAllString(rule.Annotations.Action, "<$1>"),
				Pages:   []string{manual.Locate("docs/reference/metrics.md")},
			}})
		}
	}
	return all
}
