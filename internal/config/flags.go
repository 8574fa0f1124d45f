package config

import (
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"kineshim/internal/yamltext"
)

// Flags are the command-line flags that override a data node's file. Zero values override nothing.
type Flags struct {
	ClientListen, HTTPListen, APIServerListen string
	Engine, LogLevel                          string
	MaxWait                                   time.Duration
	TLS                                       ClientTLS
}

// Override is a key that a flag sets.
type Override struct {
	Flag, Key string
	Value     any
}

// Apply overrides the node's keys and validates the result. It returns the keys that have changed.
func (f Flags) Apply(n *Node) (changed []Override, err error) {
	if changed, err = f.set(n); err != nil {
		return nil, err
	}
	n.setAPIServerDefaults()
	return changed, n.Validate()
}

func (f Flags) set(n *Node) (changed []Override, err error) {
	for _, path := range []*string{&f.TLS.CertFile, &f.TLS.KeyFile, &f.TLS.TrustedCAFile} {
		if *path == "" {
			continue
		}
		if *path, err = filepath.Abs(*path); err != nil { // as with etcd, paths may be relative
			return nil, err
		}
	}
	if l := ParseClientListen(f.ClientListen); f.ClientListen != "" && !slices.Equal(l, n.ClientListen) {
		n.ClientListen, changed = l, []Override{{"client-listen", "client_listen", f.ClientListen}}
	}
	removeBlanks(&f.HTTPListen, &f.APIServerListen)
	t := &n.ClientTLS
	return slices.Concat(changed,
		override("http-listen", "http_listen", &n.HTTPListen, f.HTTPListen),
		override("apiserver-listen", "apiserver.listen", &n.APIServer.Listen, f.APIServerListen),
		override("engine", "engine", &n.Engine, f.Engine),
		override("log-level", "log.level", &n.Log.Level, f.LogLevel),
		override("max-wait", "max_wait", &n.MaxWait, f.MaxWait),
		override("cert-file", "client_tls.cert_file", &t.CertFile, f.TLS.CertFile),
		override("key-file", "client_tls.key_file", &t.KeyFile, f.TLS.KeyFile),
		override("trusted-ca-file", "client_tls.trusted_ca_file", &t.TrustedCAFile, f.TLS.TrustedCAFile),
		override("client-cert-auth", "client_tls.client_cert_auth", &t.ClientCertAuth, f.TLS.ClientCertAuth),
	), nil
}

func override[T comparable](flag, key string, field *T, value T) []Override {
	if value == *new(T) || value == *field {
		return nil
	}
	*field = value
	return []Override{{flag, key, value}}
}

// addTo returns the YAML text with the keys that the flags set.
func (f Flags) addTo(text string) (string, error) {
	overrides, err := f.set(&Node{})
	if err != nil || len(overrides) == 0 {
		return text, err
	}
	var doc yaml.Node
	if err := yaml.Unmarshal([]byte(text), &doc); err != nil {
		return "", err
	}
	top := &yaml.Node{}
	if len(doc.Content) > 0 {
		top = doc.Content[0]
	}
	for _, o := range overrides {
		n := top
		for name := range strings.SplitSeq(o.Key, ".") {
			n = child(n, name)
		}
		if err := n.Encode(o.Value); err != nil {
			return "", err
		}
	}
	return encode(top)
}

// child returns the value of a key in a mapping, and creates both if necessary.
func child(n *yaml.Node, name string) *yaml.Node {
	if n.Kind != yaml.MappingNode {
		*n = yaml.Node{Kind: yaml.MappingNode}
	}
	for pair := range slices.Chunk(n.Content, 2) {
		if pair[0].Value == name {
			return pair[1]
		}
	}
	value := &yaml.Node{}
	n.Content = append(n.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: name}, value)
	return value
}

func encode(v any) (string, error) {
	text, err := yamltext.Encode(v)
	return string(text), err
}
