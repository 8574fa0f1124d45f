package explaincmd

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"kineshim/internal/health"
	"kineshim/status/overview/terminal"
	"kineshim/status/words"
)

// printer lays out explanations as text.
type printer struct {
	text   terminal.Text
	all    catalog
	manual health.Manual
}

func newPrinter(all catalog, manual health.Manual, columns int) *printer {
	return &printer{text: terminal.Text{Columns: columns}, all: all, manual: manual}
}

// list writes a line for each code and kind.
func (p *printer) list() {
	p.text.Lines("", "Codes:")
	for _, e := range p.all.Codes {
		p.row(string(e.Code), e.Meaning)
	}

	p.text.WriteString("\n")
	p.text.Lines("", "Alarm kinds:")
	for _, e := range p.all.Alarms {
		p.row(string(e.Kind), e.Meaning)
	}

	p.names("Terms:", p.all.Terms)
	p.names("Prometheus alerts:", p.all.Alerts)

	p.text.WriteString("\n")
	p.text.Lines("", "For the fix: shimctl explain NAME")
}

// names writes a heading, and the entries' names as one paragraph.
func (p *printer) names(heading string, entries []termEntry) {
	var names []string
	for _, e := range entries {
		names = append(names, e.Name)
	}

	p.text.WriteString("\n")
	p.text.Lines("", heading)
	p.text.Lines("  ", strings.Join(slices.Compact(names), ", "))
}

// entries writes the whole explanations.
func (p *printer) entries(found catalog) {
	for _, e := range found.Codes {
		p.explanation(string(e.Code)+" (code)", e.Explanation)
		p.field("impact", strings.ReplaceAll(string(e.Impact), "_", " "))
		p.field("alarm", e.Alarm)
		if e.DoctorOnly {
			p.field("alarm", "none, because only doctor reports it")
		}
		p.text.WriteString("\n")
	}

	for _, e := range found.Alarms {
		p.explanation(string(e.Kind)+" (alarm kind)", e.Explanation)
		p.causes(e.Codes)
		p.text.WriteString("\n")
	}

	for _, e := range found.Terms {
		p.explanation(e.Name+" (term)", e.Explanation)
		p.text.WriteString("\n")
	}

	for _, e := range found.Alerts {
		p.explanation(e.Name+" (Prometheus alert)", e.Explanation)
		p.text.WriteString("\n")
	}

	p.text.Lines("", "For the current problems and their do: lines, run on a server: sudo shimctl "+found.reporter())
}

func (p *printer) explanation(title string, e words.Explanation) {
	p.text.Lines("", title)
	p.field("meaning", e.Meaning)
	p.field("fix", e.Remedy)

	pages := slices.Clone(e.Pages)
	if p.manual == "" && len(pages) > 0 {
		pages = append(pages, "in kineshim's source, because the manual isn't installed here")
	}
	p.field("see", pages...)
}

// causes writes a line for each of an alarm's codes.
func (p *printer) causes(codes []health.Code) {
	if len(codes) == 0 {
		return
	}

	p.text.WriteString("\n")
	p.text.Lines("", "Its codes:")
	for _, e := range p.all.Codes {
		if slices.Contains(codes, e.Code) {
			p.row(string(e.Code), e.Meaning)
		}
	}
}

func (p *printer) field(label string, texts ...string) {
	p.lines(fmt.Sprintf("  %-9s", label+":"), texts)
}

// row writes a name, and the first sentence of its meaning.
func (p *printer) row(name, meaning string) {
	if first, _, more := strings.Cut(meaning, ". "); more {
		meaning = first + "."
	}
	p.lines(fmt.Sprintf("  %-24s  ", name), []string{meaning})
}

// noBreak stands in for the spaces within backquotes while lines are wrapped, so that commands can be copied.
const noBreak = "␣"

var backquoted = regexp.MustCompile("`[^`]*`")

func (p *printer) lines(label string, texts []string) {
	var joined []string
	for _, text := range texts {
		joined = append(joined, backquoted.ReplaceAllStringFunc(text, strings.NewReplacer(" ", noBreak).Replace))
	}
	p.text.Lines(label, joined...)
}

func (p *printer) output() string { return strings.ReplaceAll(p.text.String(), noBreak, " ") }
