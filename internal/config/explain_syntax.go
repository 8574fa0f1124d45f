package config

import (
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"kineshim/internal/cli/textinput"

	"go.yaml.in/yaml/v3"
)

// maxSearched and maxSearchedBytes limit the files that are searched for their first invalid line,
// because the search parses the file once per line.
const maxSearched, maxSearchedBytes = 500, 64 << 10

// findTags finds values that begin with !, such as a Matrix room ID. For YAML, that is the name of
// a type, and the value is empty.
func findTags(n *yaml.Node) (found []string) {
	if strings.HasPrefix(n.Tag, "!") && !strings.HasPrefix(n.Tag, "!!") {
		found = append(found, fmt.Sprintf("line %d, character %d: a value that begins with ! needs quotes",
			n.Line, n.Column))
	}
	for _, c := range n.Content {
		found = append(found, findTags(c)...)
	}
	return found
}

// explainSyntax says where text isn't valid YAML and how to correct it. The library's own errors
// often name another line.
func explainSyntax(text []byte, err error) error {
	lines := strings.Split(string(text), "\n")
	if len(lines) > maxSearched || len(text) > maxSearchedBytes {
		return err
	}
	bad := firstInvalidLine(lines)
	// A line without its colon only becomes invalid with the line after it.
	for _, i := range []int{bad, previousContentLine(lines, bad)} {
		if i < 0 {
			continue
		}
		if column, what := diagnoseLine(lines[i]); what != "" {
			return fmt.Errorf("line %d, character %d: %s", i+1, column, what)
		}
	}
	return fmt.Errorf("line %d: %s\n  this line is not valid YAML here: "+
		"is it indented like its neighbors, with spaces, is there a \": \" after the key, "+
		"and is each quote or bracket closed? (%s)", bad+1, strings.TrimSpace(lines[bad]), strings.TrimPrefix(err.Error(),
		"yaml: "))
}

// firstInvalidLine returns the index of the first line after which no prefix of the text is valid
// YAML.
func firstInvalidLine(lines []string) int {
	for n := len(lines) - 1; n > 0; n-- {
		var doc yaml.Node
		if err := yaml.Unmarshal([]byte(strings.Join(lines[:n], "\n")+"\n"), &doc); err == nil {
			return n
		}
	}
	return 0
}

// previousContentLine returns the index of the last line before i that has content; -1 if there is
// none.
func previousContentLine(lines []string, i int) int {
	for i--; i >= 0; i-- {
		if s := strings.TrimSpace(lines[i]); s != "" && !strings.HasPrefix(s, "#") {
			return i
		}
	}
	return -1
}

var (
	noSpaceForm = regexp.MustCompile(`^\s*(?:- +)?[A-Za-z_]+:(?:[^\s/]|/[^/])`)
	bracketForm = regexp.MustCompile(`\[[0-9a-fA-F:.%]*:[0-9a-fA-F:.%]*\](?::\d+)?`)
	oddForm     = regexp.MustCompile("(?:: |- |\\[|, ?)([@`%!])")
	starForm    = regexp.MustCompile(`(?:: |- |\[|, ?)(\*)(:\d+)`)
	equalsForm  = regexp.MustCompile(`^\s*([A-Za-z_]+)\s*=`)
)

// diagnoseLine finds a known mistake in a line that isn't valid YAML, and the character where it
// is; "" if there is none.
func diagnoseLine(line string) (column int, what string) {
	line = strings.TrimRight(line, "\r")
	content := strings.TrimLeftFunc(line, func(r rune) bool { return r == ' ' || r == '\t' || textinput.IsInvisible(r) })
	indent := line[:len(line)-len(content)]
	at := func(i int) int { return utf8.RuneCountInString(line[:i]) + 1 }
	if strings.HasPrefix(content, "```") || strings.HasPrefix(content, "~~~") {
		return at(len(indent)), "a Markdown fence: remove this line, and the one at the end of the text"
	}
	if i := strings.IndexByte(indent, '\t'); i >= 0 {
		return at(i), "the line is indented with a tab: YAML allows only spaces"
	}
	for i, r := range line {
		if r == '#' && (i == 0 || line[i-1] == ' ') {
			break // what follows is a comment
		}
		if s, ok := textinput.Lookalike(r); ok {
			return at(i), s
		}
		if r < ' ' && r != '\t' || r == 0x7f {
			return at(i), fmt.Sprintf("a control character (0x%02X): delete it", r)
		}
	}
	if m := bracketForm.FindStringIndex(line); m != nil && !strings.ContainsAny(line[:m[0]], `"'`) {
		return at(m[0]), fmt.Sprintf("an address with brackets needs quotes: %q", line[m[0]:m[1]])
	}
	if m := equalsForm.FindStringSubmatchIndex(line); m != nil {
		return at(m[3]), fmt.Sprintf("a colon and a space go between key and value, not =: %s: ...", line[m[2]:m[3]])
	}
	if m := noSpaceForm.FindStringIndex(line); m != nil {
		return at(strings.IndexByte(line, ':') + 1), "a space is missing after the colon"
	}
	if m := starForm.FindStringSubmatchIndex(line); m != nil {
		return at(m[2]), fmt.Sprintf("omit the * to listen on all addresses: %q", line[m[4]:m[5]])
	}
	if m := oddForm.FindStringSubmatchIndex(line); m != nil {
		return at(m[2]), fmt.Sprintf("a value that begins with %s needs quotes", line[m[2]:m[3]])
	}
	if _, value, ok := strings.Cut(content, ": "); ok && strings.HasPrefix(value, "- ") {
		return at(len(line) - len(value)), "a list begins on the line after its key: put the - there, indented"
	}
	if _, value, ok := strings.Cut(content, ": "); ok && strings.Contains(value, ": ") &&
		!strings.ContainsAny(value[:1], `{["'`) {
		return at(len(line) - len(value)), "a value with a colon and a space in it needs quotes"
	}
	return 0, ""
}
