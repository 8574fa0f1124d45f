package config

import (
	"cmp"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v4"
)

// Default paths, as in the packages.
const (
	DefaultNodeFile    = "/etc/kineshim/kineshim.yaml"
	DefaultNodeDir     = "/var/lib/kineshim"
	DefaultWitnessFile = "/etc/raftwitness/raftwitness.yaml"
	DefaultWitnessDir  = "/var/lib/raftwitness"
)

// Default ports of a member.
const (
	DefaultRaftPort     = 2384
	DefaultPeerPort     = 2383
	DefaultPostgresPort = 5433
)

// defaultHTTPListen is in generated files, so that new nodes can be monitored.
const defaultHTTPListen = "127.0.0.1:8008"

// VIPEtcdYAML serves the etcd API on the virtual addresses, at etcd's usual port.
const VIPEtcdYAML = "vip_etcd:\n  port: 2379\n"

// SharedSettings returns the part of a data node's file that the other data node should have, too,
// as YAML with its comments.
func SharedSettings(path string) (string, error) {
	b, err := Read(path)
	if err != nil {
		return "", err
	}
	_, doc, err := parseTree(path, b)
	if err != nil {
		return "", err
	}
	if len(doc.Content) != 1 || doc.Content[0].Kind != yaml.MappingNode {
		return "", nil
	}
	top := doc.Content[0]
	// vip_etcd is only valid with certificates, and the operator's own ones aren't shared.
	var n Node
	_ = top.Decode(&n) // the node runs with this file
	clusterCertificates := n.IssuesCertificates() && !n.ClientTLS.Enabled()
	var kept []*yaml.Node
	for i := 0; i+1 < len(top.Content); i += 2 {
		if key := top.Content[i].Value; IsShared(key) || key == "vip_etcd" && clusterCertificates {
			kept = append(kept, top.Content[i], top.Content[i+1])
		}
	}
	if len(kept) == 0 {
		return "", nil
	}
	top.Content, top.Style = kept, 0 // lines are added to it, so it must not be in braces
	return encode(top)
}

// NodeFile generates a data node's configuration file.
type NodeFile struct {
	// By is the command that writes the file.
	By            string
	Name, DataDir string
	// Shared is YAML with more keys. Flags override them.
	Shared string
	Flags  Flags
}

// Text returns the file's content.
func (w NodeFile) Text() ([]byte, error) {
	shared, err := w.Flags.withPlainTextKey(w.Shared)
	if err != nil {
		return nil, fmt.Errorf("add %s to the configuration: %w", plainTextKey, err)
	}
	client, http := w.Flags.ClientListen, cmp.Or(w.Flags.HTTPListen, defaultHTTPListen)
	w.Flags.ClientListen, w.Flags.HTTPListen = "", "" // every file has these keys, at the top
	more, err := w.Flags.addTo(shared)
	if err != nil {
		return nil, fmt.Errorf("add the flags to the configuration: %w", err)
	}
	if client == "" { // the default with its scheme, so that its meaning doesn't change when TLS is added
		var n Node
		_ = yaml.Unmarshal([]byte(more), &n) // an error is reported when the file is read
		client = DefaultClientListen
		if n.encrypts() {
			client = DefaultCertifiedListen
		}
	}
	var b strings.Builder
	fmt.Fprintf(&b, "# Written by %s. See /usr/share/doc/kineshim/docs/reference/configuration.md for all keys.\n", w.By)
	fmt.Fprintf(&b, "# The members' addresses come from %s/identity.json; `members` overrides them.\n", w.DataDir)
	fmt.Fprintf(&b, "node: %s\ndata_dir: %s\nclient_listen: %s\nhttp_listen: %s\n%s",
		yamlQuote(w.Name), yamlQuote(w.DataDir), yamlQuote(client), yamlQuote(http), more)
	return []byte(b.String()), nil
}

// WitnessFile returns the content of a generated configuration file for a witness. by is the
// command that writes it, and httpListen may be empty.
func WitnessFile(by, name, dataDir, listen, httpListen string) []byte {
	return fmt.Appendf(nil, "# Written by %s. See /usr/share/doc/raftwitness/docs/reference/configuration.md "+
		"for all keys.\nnode: "+
		"%s\ndata_dir: %s\nlisten: %s\nhttp_listen: %s\n",
		by, yamlQuote(name), yamlQuote(dataDir), yamlQuote(listen), yamlQuote(cmp.Or(httpListen, defaultHTTPListen)))
}

// yamlQuote returns a value as YAML, with quotes if it needs them.
func yamlQuote(s string) string {
	b, err := yaml.Marshal(s)
	if err != nil {
		panic(err) // strings can always be encoded
	}
	return strings.TrimSuffix(string(b), "\n")
}

// SharedYAML returns YAML for the shared settings that the founder's command line can have. All
// may be empty.
func SharedYAML(vips []string, apiServerListen string, serverPort int) (string, error) {
	var n struct {
		VIPs      []VIP     `yaml:"vips,omitempty"`
		APIServer APIServer `yaml:"apiserver,omitempty"`
	}
	for _, v := range vips {
		n.VIPs = append(n.VIPs, VIP{Address: v})
	}
	if apiServerListen != "" {
		n.APIServer.Listen, n.APIServer.ServerPort = apiServerListen, serverPort
	}
	if len(n.VIPs) == 0 && apiServerListen == "" {
		return "", nil
	}
	return encode(n)
}
