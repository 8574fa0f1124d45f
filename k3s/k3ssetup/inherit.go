package k3ssetup

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"kineshim/internal/config"
	"kineshim/k3s/k3sconfig"
)

const inheritedHeader = `# The other server's options, copied by "shimctl k3s prepare". They override config.yaml.
# To change one, remove it here, and set it in config.yaml on both servers.
`

// Inherit replaces the options that k has from the other server, and adds its variables. They are in
// files, because k3s's installer discards the command line and its own variables at each upgrade.
func Inherit(cfg config.Node, k k3sconfig.Server, options map[string]string, warn func(string)) error {
	flags, variables := map[string]string{}, map[string]string{}
	for name, value := range options {
		if k3sconfig.IsSharedVariable(name) {
			variables[name] = value
		} else {
			flags[name] = value
		}
	}
	if err := appendVariables(filepath.Join(k.Root, k3sconfig.VariablesFile), variables); err != nil {
		return err
	}
	if err := writeInherited(k.InheritedFile(), flags); err != nil {
		return err
	}

	k, err := k3sconfig.Inspect(k.Root)
	if err != nil {
		return fmt.Errorf("read k3s's configuration: %w", err)
	}
	for name, value := range variables {
		if k.Flags().Shared(name) != value {
			return fmt.Errorf("k3s.service doesn't read %s: add Environment=%s=%s to it", k3sconfig.VariablesFile, name, value)
		}
	}
	for flag, value := range flags {
		if k.Flags().Shared(flag) != value {
			return fmt.Errorf("a later drop-in overrides %s in %s: set it to %s there", flag, k.InheritedFile(), value)
		}
	}
	return updateNodeIP(cfg, k, warn)
}

// plainValue matches what needs no quotes in an environment file.
var plainValue = regexp.MustCompile(`^\w+$`)

// appendVariables keeps the operator's lines.
func appendVariables(path string, variables map[string]string) error {
	if len(variables) == 0 {
		return nil
	}
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	text = append(text, "\n# The other server's variables, copied by \"shimctl k3s prepare\".\n"...)
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		if !plainValue.MatchString(variables[name]) {
			return fmt.Errorf("the other server has %s=%.40q: correct it there, and restart its k3s", name, variables[name])
		}
		text = fmt.Appendf(text, "%s=%s\n", name, variables[name])
	}
	_, err = writeIfChanged(path, text)
	return err
}

func writeInherited(path string, options map[string]string) error {
	if len(options) == 0 {
		if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	keys := map[string]any{}
	for flag, value := range options {
		if flag == "disable" {
			keys["disable+"] = strings.Split(value, ",")
		} else {
			keys[flag] = value
		}
	}
	text, err := yaml.Marshal(keys)
	if err != nil {
		return err
	}
	_, err = writeIfChanged(path, append([]byte(inheritedHeader), text...))
	return err
}

// updateNodeIP gives the drop-in's node-ip, if it has one, the address families of cluster-cidr.
func updateNodeIP(cfg config.Node, k k3sconfig.Server, warn func(string)) error {
	if k.DropInNodeIP == "" {
		return nil
	}
	d, err := NewDropIn(cfg, k, k.Configured)
	if err != nil {
		return err
	}
	if d.NodeIP == "" && k.NodeIP == "" {
		return fmt.Errorf("k3s needs an address in each family of cluster-cidr %s. Add the missing one to this "+
			"machine, or set node-ip in %s", k.Flags().Shared("cluster-cidr"), k3sconfig.DefaultFile)
	}

	WarnOfNodeIP(cfg, k, warn)
	_, err = d.Write(k)
	return err
}
