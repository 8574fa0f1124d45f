package manifest

import (
	"strings"

	"go.yaml.in/yaml/v4"

	"kineshim/internal/cli/termsafe"
	"kineshim/internal/yamltext"
)

// toYAML returns a document without raw control characters.
func toYAML(object map[string]any) (string, error) {
	text, err := yamltext.Encode(withQuotes(object))
	if err != nil {
		return "", err
	}
	// The encoder doesn't escape the characters that change the direction of text. Within double
	// quotes, YAML reads termsafe's escapes as the same characters.
	return termsafe.Text(string(text)), nil
}

// quoted is a string in double quotes.
type quoted string

func (q quoted) MarshalYAML() (any, error) {
	return &yaml.Node{Kind: yaml.ScalarNode, Style: yaml.DoubleQuotedStyle, Value: string(q)}, nil
}

// withQuotes marks the strings that need escapes, and those that wouldn't be read back unchanged
// from the encoder's other styles: leading white space, Unicode's line breaks, and the merge key.
func withQuotes(v any) any {
	switch v := v.(type) {
	case map[string]any:
		out := make(map[any]any, len(v))
		for name, item := range v {
			out[withQuotes(name)] = withQuotes(item)
		}
		return out
	case []any:
		out := make([]any, len(v))
		for i, item := range v {
			out[i] = withQuotes(item)
		}
		return out
	case string:
		if !printable(v) || strings.TrimLeft(v, " \t\n") != v || strings.ContainsAny(v, "\u2028\u2029") || v == "<<" {
			return quoted(v)
		}
	}
	return v
}

func printable(text string) bool { return termsafe.Text(text) == text }
