package config

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

const plainTextKey = "accept_plain_text"

// A server's file has one of these lines. With RefusePlainText, etcd clients need a certificate,
// which the cluster issues.
const (
	RefusePlainText = plainTextKey + ": false\n"
	AcceptPlainText = plainTextKey + ": true\n"
)

// SelectsPlainText reports whether the flags ask for an endpoint in plain text.
func (f Flags) SelectsPlainText() bool { return strings.Contains(f.ClientListen, "http://") }

// withPlainTextKey returns generated YAML in which accept_plain_text has a value.
func (f Flags) withPlainTextKey(text string) (string, error) {
	var doc yaml.Node
	if err := yaml.Unmarshal([]byte(text), &doc); err != nil {
		return "", err
	}

	value := plainTextValue(&doc)
	switch {
	case value == nil && f.SelectsPlainText():
		return AcceptPlainText + text, nil
	case value == nil:
		return RefusePlainText + text, nil
	case !isNull(value):
		return text, nil
	}

	// The other server's file has an empty key.
	if err := child(doc.Content[0], plainTextKey).Encode(f.SelectsPlainText()); err != nil {
		return "", err
	}
	return encode(&doc)
}

// plainTextValue returns the value of the top-level accept_plain_text; nil if there is no such key.
func plainTextValue(doc *yaml.Node) *yaml.Node {
	var top struct {
		Value yaml.Node `yaml:"accept_plain_text"`
	}
	if doc.Decode(&top) != nil || top.Value.IsZero() { // ParseNode explains a document that isn't a mapping
		return nil
	}
	return &top.Value
}

// ParseNewNode is ParseNode for the file of a server that is about to be enrolled. If the file lacks
// accept_plain_text, that is false, and amended is the text to save; otherwise, amended is nil.
func ParseNewNode(path string, text []byte) (n Node, amended []byte, err error) {
	plain, doc, err := parseTree(path, text)
	if err != nil {
		return n, nil, err
	}
	if plainTextValue(doc) != nil {
		n, err = ParseNode(path, text)
		return n, nil, err
	}

	// The original is parsed, so that errors have the line numbers of the file on disk.
	n, err = parseOnto(Node{AcceptPlainText: new(false)}, path, text)
	if _, misread := errors.AsType[Misread](err); err != nil && !misread {
		if _, without := ParseNode(path, text); without == nil {
			err = fmt.Errorf("%w\nA missing %s is set to false. To allow clients without a certificate, add this line: %s",
				err, plainTextKey, strings.TrimSpace(AcceptPlainText))
		}
		return n, nil, err
	}

	amended = insertRefusal(plain, doc.Content[0])
	if _, after, _ := parseTree(path, amended); after == nil || plainTextValue(after) == nil {
		return n, nil, fmt.Errorf("%s lacks a key that can't be added to this layout: add %s yourself",
			path, strings.TrimSpace(RefusePlainText))
	}
	return n, amended, err
}

var lineBreak = regexp.MustCompile(`\r\n|\r|\n`)

// insertRefusal adds RefusePlainText before the first key of top, and keeps the rest of the text as
// it is. Appending would fail after a closing brace or a document's end marker.
func insertRefusal(text []byte, top *yaml.Node) []byte {
	first := top.Content[0]
	at := 0
	if breaks := lineBreak.FindAllIndex(text, first.Line-1); len(breaks) > 0 {
		at = breaks[len(breaks)-1][1]
	}
	at = min(at+first.Column-1, len(text))

	newline := []byte("\n")
	if bytes.Contains(text, []byte("\r\n")) {
		newline = []byte("\r\n")
	}
	entry := fmt.Appendf(nil, "%s: false%s%*s", plainTextKey, newline, first.Column-1, "")
	if top.Style&yaml.FlowStyle != 0 {
		entry = fmt.Appendf(nil, "%q: false, ", plainTextKey) // with quotes, because the file may be JSON
	}
	return slices.Concat(text[:at], entry, text[at:])
}
