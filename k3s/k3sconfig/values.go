package k3sconfig

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// Value is one value of a flag, with the file in which the operator has written it.
type Value struct {
	Flag, Text, File string
	// OnCommandLine means that File belongs to the service.
	OnCommandLine bool
}

// readValues reads the configuration files, except for those in skip. A key replaces the values of
// earlier files, and key+ adds to them.
func readValues(configFile string, skip ...string) ([]Value, error) {
	var all []Value
	err := readFiles(configFile, func(path string, mapping *yaml.Node) {
		if slices.Contains(skip, path) {
			return
		}

		for pair := range slices.Chunk(mapping.Content, 2) {
			flag, appends := strings.CutSuffix(pair[0].Value, "+")
			if !appends {
				all = slices.DeleteFunc(all, func(v Value) bool { return v.Flag == flag })
			}

			v := cmp.Or(pair[1].Alias, pair[1])
			for _, item := range append([]*yaml.Node{v}, v.Content...) {
				if item = cmp.Or(item.Alias, item); item.Kind == yaml.ScalarNode && item.Tag != "!!null" {
					all = append(all, Value{Flag: flag, Text: item.Value, File: path})
				}
			}
		}
	})
	return all, err
}

// Values returns all values of the flags, those from the files first. The text of a boolean
// flag on the command line is meaningless: use Enabled.
func (k Server) Values(flags ...string) []Value {
	all := slices.DeleteFunc(slices.Clone(k.fileValues), func(v Value) bool { return !slices.Contains(flags, v.Flag) })

	command := k.service.command
	for i, word := range command {
		flag, text, attached := strings.Cut(strings.TrimLeft(word, "-"), "=")
		flag = cmp.Or(shortFlags[flag], flag)
		if !strings.HasPrefix(word, "-") || !slices.Contains(flags, flag) {
			continue
		}

		if !attached && i+1 < len(command) {
			text = command[i+1] // even if it begins with a dash
		}
		file := k.service.fileWith(cmp.Or(text, word))
		all = append(all, Value{Flag: flag, Text: text, File: file, OnCommandLine: true})
	}
	return all
}

// fileWith returns the file that has a part of the command line: the unit, or the file that sets
// one of the command's variables.
func (s service) fileWith(text string) string {
	for _, name := range slices.Sorted(maps.Keys(s.env)) {
		isUsed := strings.Contains(s.unexpanded, "$"+name) || strings.Contains(s.unexpanded, "${"+name+"}")
		if v := s.env[name]; isUsed && strings.Contains(v.value, text) {
			return v.from
		}
	}
	return s.commandFrom
}

// ComponentOption returns the value that a Kubernetes component gets for an option, and the
// argument that sets it. flags are those that pass arguments to the component, such as
// kube-scheduler-arg.
//
// The last value wins, in the order of k3s's util.GetArgs: "option-=value" goes before the others,
// and the arguments are sorted by name. That matters since Kubernetes reads "_" in a name as "-".
func (k Server) ComponentOption(option string, flags ...string) (value string, from Value, found bool) {
	lastName := ""
	for _, v := range k.Values(flags...) {
		key, text, hasValue := strings.Cut(strings.TrimPrefix(v.Text, "--"), "=")
		name := strings.TrimRight(key, "+-")
		if strings.ReplaceAll(name, "_", "-") != option {
			continue
		}
		if !hasValue {
			text = "true"
		}

		prepends := strings.HasSuffix(key, "-")
		if name > lastName || (name == lastName && !prepends) {
			value, from, found, lastName = text, v, true, name
		}
	}
	return value, from, found
}
