package k3sconfig

import (
	"fmt"

	"go.yaml.in/yaml/v4"

	"kineshim/internal/yamltext"
)

// parseFile returns the top node of a YAML file; nil if the file is missing or empty. Unlike a map,
// a node allows a repeated key, as k3s does.
func parseFile(path string) (*yaml.Node, error) {
	text, err := readFile(path)
	if err != nil {
		return nil, err
	}

	var document yaml.Node
	if err := yaml.Unmarshal([]byte(text), &document); err != nil { // its message may quote a secret
		return nil, fmt.Errorf("%s is not valid YAML near %s", path, yamltext.Locate([]byte(text), err))
	}
	if len(document.Content) == 0 || document.Content[0].Tag == "!!null" {
		return nil, nil
	}
	return document.Content[0], nil
}

func lacksKeys(top *yaml.Node) bool { return top != nil && top.Kind != yaml.MappingNode }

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
