package k3sconfig

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// removedMark starts each line that Without has commented out.
const removedMark = "# removed by shimctl: "

// Without returns the new text of each file that must change so that none of the flags is set:
// configuration files, environment files and the unit's files. It writes nothing.
func (k Server) Without(flags ...string) (map[string]string, error) {
	configs, err := Files(filepath.Join(k.Root, k.service.configFile()))
	if err != nil {
		return nil, err
	}
	edits := map[string]string{}
	for _, group := range []struct {
		files []string
		edit  func(text string, flags []string) (edited string, ok bool)
	}{{configs, yamlWithout}, {k.service.envFiles, envWithout}, {k.service.unitFiles, unitWithout}} {
		for _, path := range group.files {
			text, err := readFile(path)
			if err != nil {
				return nil, err
			}
			edited, ok := group.edit(text, flags)
			if !ok {
				return nil, cantRemove(path, flags)
			}
			if edited != text {
				edits[path] = edited
			}
		}
	}
	// A flag that comes from a variable in ExecStart isn't in the unit's text.
	from := k.service.commandFrom
	if _, edited := edits[from]; !edited &&
		slices.ContainsFunc(k.service.command, func(word string) bool { return isFlag(word, flags) }) {
		return nil, cantRemove("the command line in "+from, flags)
	}
	return edits, nil
}

func cantRemove(where string, flags []string) error {
	return fmt.Errorf("%s can't be edited automatically: move any of %s from there to %s, one per line",
		where, strings.Join(flags, ", "), DefaultFile)
}

// yamlWithout comments out top-level keys, with their values. ok is false if that would change
// other keys, as in a file that is all on one line.
func yamlWithout(text string, flags []string) (_ string, ok bool) {
	unwanted := func(key *yaml.Node) bool { return slices.Contains(flags, strings.TrimSuffix(key.Value, "+")) }
	keys, ok := topLevelKeys(text)
	lines := slices.Collect(strings.Lines(text))
	for i, key := range keys {
		end := len(lines)
		if i+1 < len(keys) {
			end = min(end, keys[i+1].Line-1)
		}
		for n := key.Line - 1; n < end && unwanted(key); n++ {
			if line := strings.TrimSpace(lines[n]); line != "" && line[0] != '#' {
				lines[n] = removedMark + lines[n]
			}
		}
	}
	text = strings.Join(lines, "")
	left, valid := topLevelKeys(text)
	return text, ok && valid && slices.EqualFunc(left, slices.DeleteFunc(keys, unwanted),
		func(a, b *yaml.Node) bool { return a.Value == b.Value })
}

func topLevelKeys(text string) (keys []*yaml.Node, valid bool) {
	var document yaml.Node
	if yaml.Unmarshal([]byte(text), &document) != nil {
		return nil, false
	}
	if len(document.Content) > 0 && document.Content[0].Kind == yaml.MappingNode {
		for pair := range slices.Chunk(document.Content[0].Content, 2) {
			keys = append(keys, pair[0])
		}
	}
	return keys, true
}

// assigns reports whether NAME=value sets one of the flags.
func assigns(assignment string, flags []string) bool {
	name, _, _ := strings.Cut(strings.TrimPrefix(strings.TrimSpace(assignment), "export "), "=")
	return slices.ContainsFunc(flags, func(flag string) bool { return variableFor(flag) == strings.TrimSpace(name) })
}

func envWithout(text string, flags []string) (string, bool) {
	var b strings.Builder
	for line := range strings.Lines(text) {
		if assigns(line, flags) {
			if strings.HasSuffix(strings.TrimSpace(line), `\`) {
				return "", false
			}
			b.WriteString(removedMark)
		}
		b.WriteString(line)
	}
	return b.String(), true
}

var (
	// unitSetting matches ExecStart= or Environment=, with their continuation lines.
	unitSetting = regexp.MustCompile(`(?m)^(ExecStart|Environment)=((?:.*\\\n)*.*)`)
	// unitWord matches a word, with its quotes and the blanks before it.
	unitWord          = regexp.MustCompile(`[ \t]*(?:'[^']*'|"(?:[^"\\]|\\.)*"|\\.|[^\s'"\\])+`)
	emptyContinuation = regexp.MustCompile(`(?m)^[ \t]*\\\n`)
)

// booleanFlags are those of the flags for Without that take no value.
var booleanFlags = []string{"cluster-init"}

func isFlag(word string, flags []string) bool {
	name, _, _ := strings.Cut(strings.TrimLeft(word, "-"), "=")
	return strings.HasPrefix(word, "-") && (slices.Contains(flags, name) || slices.Contains(flags, shortFlags[name]))
}

// unitWithout removes flags from the command line, and their variables from the environment.
func unitWithout(text string, flags []string) (string, bool) {
	return unitSetting.ReplaceAllStringFunc(text, func(setting string) string {
		key, value, _ := strings.Cut(setting, "=")
		isValue := false
		edited := unitWord.ReplaceAllStringFunc(value, func(quoted string) string {
			switch word := strings.Join(words(quoted), ""); {
			case key == "Environment" && assigns(word, flags):
			case isValue:
				isValue = false
			case key == "ExecStart" && isFlag(word, flags):
				isValue = !strings.Contains(word, "=") && !isFlag(word, booleanFlags)
			default:
				return quoted
			}
			return ""
		})
		switch {
		case edited == value:
			return setting
		case !unitWord.MatchString(edited): // an empty setting would reset the earlier ones
			return ""
		}
		return key + "=" + emptyContinuation.ReplaceAllString(edited, "")
	}), true
}
