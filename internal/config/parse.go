package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"kineshim/internal/cli/textinput"

	"go.yaml.in/yaml/v3"
)

// blankForm matches lines that contain only blanks.
var blankForm = regexp.MustCompile(`(?m)^[ \t]+\r?$`)

// parseTree checks the syntax and the size of a file. It returns the text that it has parsed, in UTF-8.
func parseTree(path string, b []byte) (text []byte, doc *yaml.Node, err error) {
	if text, err = textinput.Text(b); err != nil {
		return nil, nil, fmt.Errorf("%s: %w", path, err)
	}
	doc = &yaml.Node{}
	if yaml.Unmarshal(text, doc) != nil { // the library refuses tabs in an otherwise empty line
		text = blankForm.ReplaceAll(text, nil)
		if err := yaml.Unmarshal(text, doc); err != nil {
			return nil, nil, fmt.Errorf("%s: %w", path, explainSyntax(text, err))
		}
	}
	if err := checkSize(doc); err != nil {
		return nil, nil, fmt.Errorf("%s: %w", path, err)
	}
	return text, doc, nil
}

// decode parses YAML into v, and refuses unknown keys. Errors name the line and the remedy, because
// most files are typed by hand.
func decode(path string, b []byte, v any) error {
	text, doc, err := parseTree(path, b)
	if err != nil {
		return err
	}
	d := yaml.NewDecoder(bytes.NewReader(text))
	d.KnownFields(true)
	err = d.Decode(v)
	findings := findTags(doc)
	if err != nil && len(findings) > 0 {
		return fmt.Errorf("%s:\n  %s", path, findings[0])
	}
	var types *yaml.TypeError
	switch {
	case errors.Is(err, io.EOF):
		return nil // Validate names what is missing
	case errors.As(err, &types):
		return fmt.Errorf("%s:\n%w", path, explainAll(text, types, reflect.TypeOf(v)))
	case err != nil:
		return fmt.Errorf("%s: %w", path, explainSyntax(text, err))
	}
	findings = slices.Concat(findings, findLookalikes(doc, text), findMisreadValues(doc, reflect.TypeOf(v)))
	if err := refuseSecondDocument(d, text); err != nil {
		findings = append(findings, err.Error())
	}
	if len(findings) > 0 {
		return Misread{path, findings}
	}
	return nil
}

// validateParsed validates the content of a file, and adds the result to the error from parsing it.
func validateParsed(path string, read error, validate func() error) error {
	m, misread := errors.AsType[Misread](read)
	if read != nil && !misread {
		return read
	}
	if err := validate(); err != nil { // not a Misread, because the file can't be used
		var all fieldErrors
		for _, f := range m.Findings {
			all = append(all, errors.New("  "+f))
		}
		return fmt.Errorf("%s:\n%w", path, errors.Join(append(all, err)...))
	}
	return read
}

// refuseSecondDocument refuses a second YAML document, which would be ignored.
func refuseSecondDocument(d *yaml.Decoder, text []byte) error {
	var next yaml.Node
	switch err := d.Decode(&next); {
	case errors.Is(err, io.EOF):
		return nil
	case err != nil:
		if n := outdentedLine(text); n > 0 {
			return fmt.Errorf("line %d: this line is indented less than the first key: "+
				"give all top-level keys the same indentation", n)
		}
		return err
	case len(next.Content) == 1 && next.Content[0].Tag == "!!null":
		return nil
	}
	return fmt.Errorf("line %d: a second configuration begins here, after a line with ---: remove one of them",
		next.Content[0].Line)
}

// outdentedLine returns the number of the first line that is indented less than the first one with
// content; 0 if there is none.
func outdentedLine(text []byte) int {
	first := -1
	for i, line := range strings.Split(string(text), "\n") {
		content := strings.TrimLeft(line, " ")
		if strings.TrimSpace(content) == "" || content[0] == '#' {
			continue
		}
		switch indent := len(line) - len(content); {
		case first < 0:
			first = indent
		case indent < first:
			return i + 1
		}
	}
	return 0
}

// findLookalikes finds characters that are part of a value for YAML, but that people overlook or
// mean differently. Quoted values are taken as intended.
func findLookalikes(doc *yaml.Node, text []byte) (found []string) {
	lines := strings.Split(string(text), "\n")
	var walk func(n *yaml.Node)
	walk = func(n *yaml.Node) {
		for _, c := range n.Content {
			walk(c)
		}
		if n.Kind != yaml.ScalarNode ||
			n.Style&(yaml.DoubleQuotedStyle|yaml.SingleQuotedStyle|yaml.LiteralStyle|yaml.FoldedStyle) != 0 {
			return
		}
		first, _ := utf8.DecodeRuneInString(n.Value)
		for _, r := range n.Value {
			if !textinput.IsInvisible(r) && !(textinput.IsQuote(r) && r == first) {
				continue
			}
			what, _ := textinput.Lookalike(r)
			found = append(found, position(lines, n, r)+": "+what+", or put the value in quotes if it is intended")
			return
		}
	}
	walk(doc)
	return found
}

// position returns the line and the character at which r occurs in the value.
func position(lines []string, n *yaml.Node, r rune) string {
	if n.Line < 1 || n.Line > len(lines) {
		return fmt.Sprintf("line %d", n.Line)
	}
	line := lines[n.Line-1]
	at := strings.IndexRune(line, r)
	if at < 0 {
		return fmt.Sprintf("line %d", n.Line)
	}
	return fmt.Sprintf("line %d, character %d", n.Line, utf8.RuneCountInString(line[:at])+1)
}
