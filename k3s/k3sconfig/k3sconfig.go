// Package k3sconfig reads the files that configure a k3s server: where it keeps its data, and which
// tokens it has. It changes nothing.
//
// As in k3s, the service's command line overrides config.yaml.d, which overrides config.yaml, which
// overrides the environment. Errors never quote a value, since those contain passwords.
package k3sconfig

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"go.yaml.in/yaml/v4"

	"kineshim/internal/cli/textinput"
)

// k3s's defaults.
const (
	DefaultFile    = "/etc/rancher/k3s/config.yaml"
	DefaultDataDir = "/var/lib/rancher/k3s"
)

// maxFileBytes is far more than any of these files has.
const maxFileBytes = 1 << 20

// Config has the settings about the datastore; "" if one isn't set.
type Config struct {
	DataDir                   string
	Endpoint                  string
	CAFile, CertFile, KeyFile string
	// EndpointFrom is the file that sets Endpoint.
	EndpointFrom string
}

// lookupFunc returns a setting by its flag's name.
type lookupFunc func(flag string) (value string, found bool)

// visitFunc is called for each source of settings, by ascending priority. from is its file.
type visitFunc func(from string, lookup lookupFunc)

// apply sets each setting that lookup has.
func (c *Config) apply(from string, lookup lookupFunc) {
	for flag, to := range map[string]*string{
		"data-dir": &c.DataDir, "datastore-endpoint": &c.Endpoint,
		"datastore-cafile": &c.CAFile, "datastore-certfile": &c.CertFile, "datastore-keyfile": &c.KeyFile,
	} {
		if value, ok := lookup(flag); ok {
			if *to = value; to == &c.Endpoint {
				c.EndpointFrom = from
			}
		}
	}
}

// lookup returns the variable that stands for a flag.
func (e environment) lookup(flag string) (string, bool) {
	v, ok := e[variableFor(flag)]
	return v.value, ok
}

func variableFor(flag string) string {
	if flag == "server" {
		return "K3S_URL"
	}
	return "K3S_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

func (e environment) visit(visit visitFunc) { visit(e["K3S_DATASTORE_ENDPOINT"].from, e.lookup) }

// Load reads the configuration of the system below root: "/", or where another one is mounted.
// Paths in the result are as that system sees them. Missing files are not an error.
func Load(root string) (c Config, err error) {
	s, err := readService(root)
	if err == nil {
		err = s.visit(root, c.apply)
	}
	return c, err
}

// configFile returns the path of the service's config.yaml.
func (s service) configFile() string {
	named, _ := s.flag("config")
	return cmp.Or(s.env["K3S_CONFIG_FILE"].value, named, DefaultFile)
}

// visit visits the service's environment, its files and its command line.
func (s service) visit(root string, visit visitFunc) error {
	s.env.visit(visit)
	if err := visitFiles(filepath.Join(root, s.configFile()), visit); err != nil {
		return err
	}
	visit(s.commandFrom, s.flag)
	return nil
}

// LoadFile reads only one environment file (*.env), or one configuration file with its drop-ins.
func LoadFile(path string) (c Config, err error) {
	if filepath.Ext(path) != ".env" {
		err = visitFiles(path, c.apply)
		return c, err
	}
	env := environment{}
	err = env.read(path)
	env.visit(c.apply)
	return c, err
}

// Files returns a configuration file and its drop-ins, in the order in which k3s reads them. After
// an error it still returns the former.
func Files(configFile string) ([]string, error) {
	files := []string{configFile}
	entries, err := os.ReadDir(configFile + ".d")
	if errors.Is(err, fs.ErrNotExist) {
		return files, nil
	}
	for _, e := range entries {
		if !e.IsDir() && IsYAML(e.Name()) {
			files = append(files, filepath.Join(configFile+".d", e.Name()))
		}
	}
	return files, err
}

// OperatorFiles returns the configuration file of the system below root, and its drop-ins except for
// the one that kineshim generates for each machine. Paths are as that system sees them.
func OperatorFiles(root string) ([]string, error) {
	s, err := readService(root)
	if err != nil {
		return nil, err
	}
	configFile := filepath.Join("/", s.configFile())
	all, err := Files(filepath.Join(root, configFile))
	if err != nil {
		return nil, err
	}

	paths := []string{configFile}
	for _, dropIn := range all[1:] {
		if name := filepath.Base(dropIn); name != dropInName {
			paths = append(paths, filepath.Join(configFile+".d", name))
		}
	}
	return paths, nil
}

// IsYAML reports whether k3s treats a file of this name as a drop-in.
func IsYAML(name string) bool {
	suffix := strings.ToLower(filepath.Ext(name))
	return suffix == ".yaml" || suffix == ".yml"
}

func visitFiles(configFile string, visit visitFunc) error {
	return readFiles(configFile, func(path string, mapping *yaml.Node) {
		visit(path, func(flag string) (string, bool) { return lastValue(mapping, flag) })
	})
}

// readFiles parses a configuration file and its drop-ins, in order.
func readFiles(configFile string, visit func(path string, mapping *yaml.Node)) error {
	files, err := Files(configFile)
	if err != nil {
		return err
	}
	for _, path := range files {
		top, err := parseFile(path)
		if err != nil {
			return err
		}
		if top != nil && top.Kind == yaml.MappingNode {
			visit(path, top)
		}
	}
	return nil
}

// listFlags take several values, as a list or between commas.
var listFlags = []string{"node-ip", "cluster-cidr"}

// lastValue returns a key's value. A list, also with key+, repeats the flag, so its last item wins,
// except for listFlags.
func lastValue(mapping *yaml.Node, key string) (value string, found bool) {
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		if strings.TrimSuffix(mapping.Content[i].Value, "+") != key {
			continue
		}
		v := cmp.Or(mapping.Content[i+1].Alias, mapping.Content[i+1])
		if slices.Contains(listFlags, key) && len(v.Content) > 0 {
			var items []string
			for _, item := range v.Content {
				items = append(items, item.Value)
			}
			value, found = strings.Join(items, ","), true
			continue
		}
		if n := len(v.Content); n > 0 {
			v = v.Content[n-1]
		}
		if value, found = v.Value, true; v.Tag == "!!null" {
			value = ""
		}
	}
	return value, found
}

// readFile returns "" for a file that doesn't exist. It doesn't wait for a named pipe.
func readFile(path string) (string, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	defer f.Close() // only read
	b, err := io.ReadAll(io.LimitReader(f, maxFileBytes+1))
	if len(b) > maxFileBytes {
		return "", fmt.Errorf("%s is larger than %d bytes", path, maxFileBytes)
	}
	return strings.ReplaceAll(string(textinput.Lenient(b)), "\r\n", "\n"), err
}
