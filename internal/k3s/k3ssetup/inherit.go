package k3ssetup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"go.yaml.in/yaml/v3"

	"kineshim/internal/config"
	"kineshim/internal/k3s/k3sconfig"
)

const inheritedHeader = `# The other server's options, copied by "shimctl k3s prepare". They override config.yaml.
# To change one, remove it here, and set it in config.yaml on both servers.
`

// Inherit replaces the options that k has from the other server. They are in a file, because k3s's
// installer discards the command line at each upgrade.
func Inherit(cfg config.Node, k k3sconfig.Server, options map[string]string, warn func(string)) error {
	if err := writeInherited(k.InheritedFile(), options); err != nil {
		return err
	}
	k, err := k3sconfig.Inspect(k.Root)
	if err != nil {
		return fmt.Errorf("read k3s's configuration: %w", err)
	}
	for flag, value := range options {
		if k.Flags().Shared(flag) != value {
			return fmt.Errorf("a later drop-in overrides %s in %s: set it to %s there", flag, k.InheritedFile(), value)
		}
	}
	return updateNodeIP(cfg, k, warn)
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
