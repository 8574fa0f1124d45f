package addons

import (
	"errors"
	"io"
	"reflect"
	"strings"

	"go.yaml.in/yaml/v4"

	"kineshim/internal/yamltext"
)

// These errors don't quote the values, which may contain passwords.
var (
	errInvalidValues = errors.New("its valuesContent is not a single valid YAML mapping")
	errComplexValues = errors.New("its values can't be edited safely")
)

func parseValues(content string) (object, error) {
	var values object
	d := yaml.NewDecoder(strings.NewReader(content))
	if err := d.Decode(&values); err != nil && !errors.Is(err, io.EOF) || !errors.Is(d.Decode(new(any)), io.EOF) {
		return nil, errInvalidValues
	}
	return values, nil
}

// flatten copies the values into set, under dotted keys. Null, which Helm reads as "remove", and
// empty lists remove a key.
func flatten(set object, prefix string, values object) {
	for key, value := range values {
		if nested, ok := value.(object); ok {
			flatten(set, prefix+key+".", nested)
		} else if list, ok := value.([]any); value == nil || ok && len(list) == 0 {
			delete(set, prefix+key)
		} else {
			set[prefix+key] = value
		}
	}
}

// addValues merges the YAML in add into content, and keeps the comments and the order of keys.
func addValues(content string, add []byte) (string, error) {
	var doc, more yaml.Node
	if err := errors.Join(yaml.Unmarshal([]byte(content), &doc), yaml.Unmarshal(add, &more)); err != nil {
		return "", errInvalidValues
	}
	blockStyle(&more)
	var out strings.Builder
	if len(doc.Content) == 0 { // it has comments at most
		doc = more
		out.WriteString(strings.TrimLeft(content+"\n", " \n"))
	} else {
		merge(doc.Content[0], more.Content[0])
	}
	edited, err := yamltext.Encode(&doc)
	if err != nil {
		return "", errComplexValues
	}
	out.Write(edited)

	// With anchors and aliases, an edit in one place can change or hide other values.
	if got, want := flattenAll(out.String()), flattenAll(content, string(add)); !reflect.DeepEqual(got, want) {
		return "", errComplexValues
	}
	return out.String(), nil
}

// flattenAll returns the combined values of the texts. An invalid text adds none.
func flattenAll(texts ...string) object {
	set := object{}
	for _, text := range texts {
		values, _ := parseValues(text)
		flatten(set, "", values)
	}
	return set
}

func merge(into, from *yaml.Node) {
	if into.Kind != yaml.MappingNode || from.Kind != yaml.MappingNode {
		*into = *from
		return
	}
next:
	for i := 0; i < len(from.Content); i += 2 {
		for j := 0; j < len(into.Content); j += 2 {
			if into.Content[j].Value == from.Content[i].Value {
				merge(into.Content[j+1], from.Content[i+1])
				continue next
			}
		}
		into.Content = append(into.Content, from.Content[i:i+2]...)
	}
}

func blockStyle(n *yaml.Node) {
	n.Style = 0
	for _, child := range n.Content {
		blockStyle(child)
	}
}
