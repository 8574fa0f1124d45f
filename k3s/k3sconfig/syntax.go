package k3sconfig

import (
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"
)

// maxLinesTried limits the search for an error, which takes quadratic time.
const maxLinesTried = 1000

// parseFile returns the top node of a YAML file; nil if the file is missing or empty. Unlike a map,
// a node allows a repeated key, as k3s does.
func parseFile(path string) (*yaml.Node, error) {
	text, err := readFile(path)
	if err != nil {
		return nil, err
	}

	top, err := parse(text)
	if err != nil {
		return nil, fmt.Errorf("%s is not valid YAML at line %d", path, firstBadLine(text))
	}
	return top, nil
}

func parse(text string) (*yaml.Node, error) {
	var document yaml.Node
	if err := yaml.Unmarshal([]byte(text), &document); err != nil {
		return nil, err
	}
	if len(document.Content) == 0 || document.Content[0].Tag == "!!null" {
		return nil, nil
	}
	return document.Content[0], nil
}

func lacksKeys(top *yaml.Node) bool { return top != nil && top.Kind != yaml.MappingNode }

// firstBadLine returns the line after the longest valid beginning of the text, within maxLinesTried.
// The parser's own error often names the start of the enclosing block, or no line, and may quote a value.
func firstBadLine(text string) int {
	valid, count, end := 0, 0, 0
	for line := range strings.Lines(text) {
		count++
		end += len(line)
		if count > maxLinesTried {
			break
		}

		top, err := parse(text[:end])
		if err == nil && !lacksKeys(top) {
			valid = count
		}
	}
	return valid + 1
}

// filesWithoutKeys returns "PATH, line N" for each file that is valid YAML, but not a mapping.
func filesWithoutKeys(configFile string) (places []string, err error) {
	files, err := Files(configFile)
	if err != nil {
		return nil, err
	}

	for _, path := range files {
		top, err := parseFile(path)
		if err != nil {
			return nil, err
		}
		if lacksKeys(top) {
			places = append(places, fmt.Sprintf("%s, line %d", path, top.Line))
		}
	}
	return places, nil
}
