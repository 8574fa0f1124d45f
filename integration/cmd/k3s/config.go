package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// config has the values of each flag, in the order in which k3s would see them.
type config map[string][]string

// loadConfig reads config.yaml and its drop-ins. A later file replaces a key, or appends to it with
// "key+". Flags follow the files, and the environment only supplies defaults.
func loadConfig(args []string) (config, error) {
	c := config{}
	main := cmp.Or(os.Getenv("K3S_CONFIG_FILE"), "/etc/rancher/k3s/config.yaml")
	dropIns, _ := filepath.Glob(main + ".d/*") // the pattern is valid
	dropIns = slices.DeleteFunc(dropIns, func(f string) bool {
		return !slices.Contains([]string{".yaml", ".yml"}, strings.ToLower(filepath.Ext(f)))
	})
	for _, file := range append([]string{main}, dropIns...) {
		if err := c.read(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
	}
	for i := 0; i < len(args); i++ {
		key, value, hasValue := strings.Cut(strings.TrimLeft(args[i], "-"), "=")
		if !hasValue {
			if value = "true"; i+1 < len(args) && !strings.HasPrefix(args[i+1], "-") {
				i++
				value = args[i]
			}
		}
		c[key] = append(c[key], value)
	}
	for _, key := range []string{
		"token", "token-file", "agent-token", "agent-token-file", "cluster-init", "node-name",
		"datastore-endpoint", "datastore-cafile", "datastore-certfile", "datastore-keyfile",
	} {
		if value := os.Getenv("K3S_" + strings.ToUpper(strings.ReplaceAll(key, "-", "_"))); value != "" && c[key] == nil {
			c[key] = []string{value}
		}
	}
	return c, nil
}

func (c config) read(file string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	var document yaml.Node
	if err := yaml.Unmarshal(text, &document); err != nil || len(document.Content) == 0 {
		return err
	}
	for pair := range slices.Chunk(document.Content[0].Content, 2) {
		key, appends := strings.CutSuffix(pair[0].Value, "+")
		if !appends {
			c[key] = nil
		}
		items := pair[1].Content
		if pair[1].Kind == yaml.ScalarNode {
			items = pair[1:]
		}
		for _, item := range items {
			c[key] = append(c[key], item.Value)
		}
	}
	return nil
}

// last returns the value of a flag that has only one.
func (c config) last(key string) string {
	if values := c[key]; len(values) > 0 {
		return values[len(values)-1]
	}
	return ""
}

// list returns the values of a flag that can be repeated, or separated by commas.
func (c config) list(key string) []string {
	return strings.FieldsFunc(strings.Join(c[key], ","), func(r rune) bool { return r == ',' })
}

// secret returns the value of a flag such as "token", or the content of its "token-file".
func (c config) secret(key string) (string, error) {
	if file := c.last(key + "-file"); file != "" {
		content, err := os.ReadFile(file)
		return strings.TrimSpace(string(content)), err
	}
	return c.last(key), nil
}

// node returns the node's name and address.
func (c config) node() (name, address string, err error) {
	host, err := os.Hostname()
	if name = cmp.Or(c.last("node-name"), strings.ToLower(host)); err != nil {
		return "", "", err
	}
	if addresses := c.list("node-ip"); len(addresses) > 0 {
		return name, addresses[0], cmp.Or(c.checkFamilies(), requireLocal(addresses[0]))
	}
	if link := c.last("flannel-iface"); link != "" {
		address, err = onlyAddressOf(link)
		return name, address, err
	}
	address, err = defaultSource()
	return name, address, err
}

// defaultSource returns this machine's address on the default route.
func defaultSource() (string, error) {
	route, err := net.Dial("udp", "192.0.2.1:9") // sends nothing; it only selects the default route
	if err != nil {
		return "", err
	}
	return route.LocalAddr().(*net.UDPAddr).IP.String(), route.Close()
}

func onlyAddressOf(name string) (string, error) {
	link, err := net.InterfaceByName(name)
	if err != nil {
		return "", err
	}
	all, err := link.Addrs()
	all = slices.DeleteFunc(all, func(a net.Addr) bool { return !a.(*net.IPNet).IP.IsGlobalUnicast() })
	if err != nil || len(all) != 1 {
		return "", cmp.Or(err, fmt.Errorf("multiple global unicast addresses defined for %s", name))
	}
	return all[0].(*net.IPNet).IP.String(), nil
}

func (c config) port() string { return cmp.Or(c.last("https-listen-port"), "6443") }

// nodeArgs is the annotation k3s.io/node-args.
func (c config) nodeArgs() string {
	args := []string{"server"}
	for _, key := range slices.Sorted(maps.Keys(c)) {
		for _, value := range c[key] {
			if strings.HasSuffix(key, "token") || key == "datastore-endpoint" {
				value = "********"
			}
			args = append(args, "--"+key, value)
		}
	}
	text, _ := json.Marshal(args) // strings can always be encoded
	return string(text)
}
