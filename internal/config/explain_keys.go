package config

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"kineshim/internal/cli/textinput"

	"go.yaml.in/yaml/v4"
)

// The YAML library's errors for valid YAML that doesn't fit the configuration.
var (
	unknownForm = regexp.MustCompile(`(?s)^field (.*) not found in type (\S+)$`)
	twiceForm   = regexp.MustCompile(`(?s)^mapping key (".*") already defined at (line \d+)$`)
	againForm   = regexp.MustCompile(`(?s)^field .* already set in type \S+$`)
	typeForm    = regexp.MustCompile("(?s)^cannot construct !!(\\w+)(?: `(.*)`)? into (.*)$")
)

// maxExplained limits the output for a file that is not a configuration at all.
const maxExplained = 50

var (
	// wholeForm matches a whole number.
	wholeForm = regexp.MustCompile(`^-?\d+$`)
	// bracketForm matches an IPv6 address in brackets, which YAML reads as a list.
	bracketForm = regexp.MustCompile(`\[[0-9a-fA-F:.%]*:[0-9a-fA-F:.%]*\]`)
)

// explainAll translates the library's errors for operators. root is the type that the file was
// parsed into.
func explainAll(text []byte, types *yaml.LoadErrors, root reflect.Type) error {
	known := keysOf(root)
	lines := strings.Split(string(text), "\n")
	var m fieldErrors
	for _, e := range types.Errors {
		if len(m) == maxExplained {
			m = append(m, errors.New("  and more"))
			break
		}
		if againForm.MatchString(e.Message) { // twiceForm reports the same mistake, with both lines
			continue
		}

		problem := e.Message
		if f := unknownForm.FindStringSubmatch(e.Message); f != nil {
			problem = known.unknown(f[1], f[2])
		} else if f := twiceForm.FindStringSubmatch(e.Message); f != nil {
			problem = fmt.Sprintf("%s is already set, in %s: remove one of them", f[1], f[2])
		} else if f := typeForm.FindStringSubmatch(e.Message); f != nil {
			problem = wrongType(lineOf(lines, e.Mark.Line), f[1], f[2], f[3])
		}
		m = append(m, fmt.Errorf("  line %d: %s", e.Mark.Line, problem))
	}
	return errors.Join(m...)
}

// lineOf returns the text of the line with a number; "" if there is none.
func lineOf(lines []string, number int) string {
	if number < 1 || number > len(lines) {
		return ""
	}
	return strings.TrimSpace(lines[number-1])
}

// wrongType explains which value is expected.
func wrongType(line, is, value, want string) string {
	prefix := fmt.Sprintf("%s: ", line)
	switch {
	case want == "time.Duration" && is == "int":
		return prefix + "a unit is missing, as in 500ms, 10s or 2h"
	case want == "time.Duration":
		return prefix + "expected a duration such as 500ms, 10s or 2h"
	case want == "bool" && (value == "true" || value == "false"): // it is a string, so it was quoted
		return prefix + "true and false need no quotes"
	case want == "bool":
		return prefix + "expected true or false"
	case strings.HasPrefix(want, "int") && is == "str" && wholeForm.MatchString(value): // it was quoted
		return prefix + "numbers need no quotes"
	case strings.HasPrefix(want, "int"):
		return prefix + "this must be a whole number, without a unit or separators"
	case want == "string" && is == "seq" && bracketForm.MatchString(line):
		return prefix + "an address with brackets needs quotes"
	case want == "string" && is == "seq" && strings.Contains(line, "["):
		return prefix + "expected a single value: write it without the brackets"
	case want == "string":
		return prefix + "expected a single value, not a list or nested keys"
	case strings.HasPrefix(want, "[]"):
		return prefix + "expected a list, with each entry on its own line after \"- \""
	}
	return prefix + "expected nested keys, each on its own line, indented with spaces, as KEY: VALUE"
}

// keySet holds the keys of the configuration's types.
type keySet struct {
	// of has the keys of each type, by the type's name.
	of map[string][]string
	// below is the key that contains a type's keys; "" at the top level.
	below map[string]string
}

func keysOf(root reflect.Type) keySet {
	k := keySet{of: map[string][]string{}, below: map[string]string{}}
	k.add(root, "")
	return k
}

func (k keySet) add(t reflect.Type, below string) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice || t.Kind() == reflect.Map {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct || k.of[t.String()] != nil {
		return
	}
	k.below[t.String()] = below
	for field := range t.Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("yaml"), ",")
		if !field.IsExported() || name == "" || name == "-" {
			continue
		}
		k.of[t.String()] = append(k.of[t.String()], name)
		k.add(field.Type, name)
	}
}

// unknown explains a key that the type doesn't have, and suggests the one that was meant.
func (k keySet) unknown(key, in string) string {
	problem := fmt.Sprintf("unknown key %q", key)
	if wholeForm.MatchString(key) { // between braces, a comma ends the value
		return problem + ": write numbers without a comma"
	}
	if what, ok := textinput.FirstLookalike(key); ok {
		return fmt.Sprintf("%s: it has %s", problem, what)
	}
	if near := textinput.Suggest(key, k.of[in]); near != "" {
		return fmt.Sprintf("%s: is %s meant?", problem, near)
	}
	for _, t := range slices.Sorted(maps.Keys(k.of)) {
		if near := textinput.Suggest(key, k.of[t]); near != "" && t != in &&
			textinput.Normalize(near) == textinput.Normalize(key) {
			if k.below[t] == "" {
				return fmt.Sprintf("%s: %s is a top-level key and must not be indented", problem, near)
			}
			return fmt.Sprintf("%s: %s belongs under %s", problem, near, k.below[t])
		}
	}
	return fmt.Sprintf("%s; there are %s", problem, strings.Join(k.of[in], ", "))
}

// UnknownMember explains a name under members that isn't one of the enrolled names.
func UnknownMember(name string, enrolled []string) error {
	return fmt.Errorf("no member is named %q: use one of %s, or remove the entry", name, strings.Join(enrolled, ", "))
}
