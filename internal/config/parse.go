package config

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"

	"kineshim/internal/cli/textinput"
	"kineshim/internal/yamltext"

	"go.yaml.in/yaml/v4"
)

// parseTree checks the syntax and the size of a file. It returns the text that it has parsed, in UTF-8.
func parseTree(path string, b []byte) (text []byte, doc *yaml.Node, err error) {
	if text, err = textinput.Text(b); err != nil {
		return nil, nil, fmt.Errorf("%s: %w", path, err)
	}
	doc = &yaml.Node{}
	if err := yaml.Unmarshal(text, doc); err != nil {
		return nil, nil, fmt.Errorf("%s: %w", path, explainSyntax(text, err))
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
	if doc.IsZero() {
		return nil // Validate names what is missing
	}

	misreadValues := findMisreadValues(doc, reflect.TypeOf(v))
	err = doc.Load(v, yaml.WithV3Defaults(), yaml.WithKnownFields())
	findings := findTags(doc)
	if err != nil && len(findings) > 0 {
		return fmt.Errorf("%s:\n  %s", path, findings[0])
	}
	if types, ok := errors.AsType[*yaml.LoadErrors](err); ok {
		return fmt.Errorf("%s:\n%w", path, explainAll(text, types, reflect.TypeOf(v)))
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path, explainSyntax(text, err))
	}

	findings = slices.Concat(findings, findLookalikes(doc, text), misreadValues)
	if err := refuseSecondDocument(text); err != nil {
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
func refuseSecondDocument(text []byte) error {
	var documents []yaml.Node
	if err := yaml.Load(text, &documents, yaml.WithV3Defaults(), yaml.WithAllDocuments()); err != nil {
		return explainSyntax(text, err)
	}
	if len(documents) < 2 || isNull(documents[1].Content[0]) {
		return nil
	}
	return fmt.Errorf("line %d: a second configuration begins here, after a line with ---: remove one of them",
		documents[1].Content[0].Line)
}

const syntaxAdvice = `Look there and in the line before: indent with spaces, write ": " after a key, ` +
	`close quotes and brackets, and quote a value that begins with a symbol, as in "[::1]:8008". ` +
	`Retype pasted text, which may have no-break spaces`

// explainSyntax turns the library's error for invalid YAML into one for operators.
func explainSyntax(text []byte, err error) error {
	syntax, ok := errors.AsType[*yaml.LoadError](err)
	if !ok {
		return err
	}
	return fmt.Errorf("%s: invalid YAML: %s\n  %s", yamltext.Locate(text, err), syntax.Message, syntaxAdvice)
}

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
