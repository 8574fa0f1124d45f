package site

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Page is a page of the manual, from which a test takes its commands. They are selected by a
// fragment, so a test fails when the page no longer has a command, and runs the new one when the
// page changes.
type Page struct {
	t    testing.TB
	name string
	// blocks are the indented blocks, each with its commands. fenced are the blocks between ```, and
	// spans is the code within sentences and tables.
	blocks        [][]string
	fenced, spans []string
	used          map[string]bool
}

// ReadPage reads a page by its path in the repository. It leaves out the sections with the given
// headings, for which other tests use ReadSection.
func ReadPage(t testing.TB, name string, without ...string) *Page {
	t.Helper()
	text := readFile(t, name)
	for _, heading := range without {
		_, text = cutSection(t, text, heading)
	}
	return parsePage(t, name, text)
}

// ReadSection reads one second-level section of a page, with its subsections.
func ReadSection(t testing.TB, name, heading string) *Page {
	t.Helper()
	section, _ := cutSection(t, readFile(t, name), heading)
	return parsePage(t, name, section)
}

func readFile(t testing.TB, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../..", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// cutSection returns the second-level section with the heading, and the text without it.
func cutSection(t testing.TB, text, heading string) (section, rest string) {
	t.Helper()
	before, after, found := strings.Cut(text, "\n## "+heading+"\n")
	if !found {
		t.Fatalf("the page has no section %q", heading)
	}
	section, _, _ = strings.Cut(after, "\n## ")
	return section, before + after[len(section):]
}

var (
	fence    = regexp.MustCompile("(?ms)^( *)```\\w*\n(.*?)^ *```$")
	span     = regexp.MustCompile("`([^`]+)`")
	listItem = regexp.MustCompile(`^(\d+\.|-) `)
	// continued matches the end of a line whose command continues on the next one.
	continued = regexp.MustCompile(`(\\|\||&&)$`)
	heredoc   = regexp.MustCompile(`<<-?\s*['"]?(\w+)`)
)

func parsePage(t testing.TB, name, text string) *Page {
	p := &Page{t: t, name: name, used: map[string]bool{}}
	for _, m := range fence.FindAllStringSubmatch(text, -1) {
		p.fenced = append(p.fenced, dedent(m[2], m[1]))
	}
	margin := "" // of the current list item's text
	for paragraph := range strings.SplitSeq(fence.ReplaceAllString(text, ""), "\n\n") {
		if paragraph = strings.Trim(paragraph, "\n"); strings.HasPrefix(paragraph, margin+"    ") {
			p.blocks = append(p.blocks, splitCommands(dedent(paragraph, margin+"    ")))
			continue
		}
		for line := range strings.SplitSeq(paragraph, "\n") {
			if line != "" && line[0] != ' ' {
				margin = strings.Repeat(" ", len(listItem.FindString(line)))
			}
		}
		for _, m := range span.FindAllStringSubmatch(paragraph, -1) {
			p.spans = append(p.spans, strings.Join(strings.Fields(strings.ReplaceAll(m[1], `\|`, "|")), " "))
		}
	}
	return p
}

func dedent(text, indent string) string {
	return strings.ReplaceAll("\n"+text, "\n"+indent, "\n")[1:]
}

func splitCommands(block string) (commands []string) {
	continues, end := false, ""
	for line := range strings.SplitSeq(block, "\n") {
		if continues || end != "" {
			commands[len(commands)-1] += "\n" + line
		} else {
			commands = append(commands, line)
		}
		if m := heredoc.FindStringSubmatch(line); m != nil && end == "" {
			end = m[1]
		} else if line == end {
			end = ""
		}
		continues = continued.MatchString(line)
	}
	return commands
}

// Command returns the first command in a block that contains the fragment or, if there is none, the
// first such code in a sentence or table.
func (p *Page) Command(fragment string) string {
	p.t.Helper()
	command := p.first(fragment, append(slices.Concat(p.blocks...), p.spans...))
	p.used[command] = true
	return command
}

// Exactly returns a command that the page has in a block, for one that is a prefix of others.
func (p *Page) Exactly(command string) string {
	p.t.Helper()
	if !slices.Contains(slices.Concat(p.blocks...), command) {
		p.t.Fatalf("%s has no such command: %s", p.name, command)
	}
	p.used[command] = true
	return command
}

// Block returns all commands of the first indented block that contains the fragment.
func (p *Page) Block(fragment string) string {
	p.t.Helper()
	var blocks []string
	for _, commands := range p.blocks {
		blocks = append(blocks, strings.Join(commands, "\n"))
	}
	block := p.first(fragment, blocks)
	for _, command := range p.blocks[slices.Index(blocks, block)] {
		p.used[command] = true
	}
	return block
}

// File returns the first block between ``` that contains the fragment.
func (p *Page) File(fragment string) string {
	p.t.Helper()
	return p.first(fragment, p.fenced)
}

func (p *Page) first(fragment string, candidates []string) string {
	p.t.Helper()
	i := slices.IndexFunc(candidates, func(c string) bool { return strings.Contains(c, fragment) })
	if i < 0 {
		p.t.Fatalf("%s has no such code: %s", p.name, fragment)
	}
	return candidates[i]
}

// RequireAllUsed fails the test for each command in an indented block that it hasn't asked for,
// unless the command contains one of the exceptions.
func (p *Page) RequireAllUsed(exceptions ...string) {
	p.t.Helper()
	for _, command := range slices.Concat(p.blocks...) {
		if !p.used[command] && !slices.ContainsFunc(exceptions, func(e string) bool { return strings.Contains(command, e) }) {
			p.t.Errorf("%s has a command that no test runs: %s", p.name, command)
		}
	}
}
