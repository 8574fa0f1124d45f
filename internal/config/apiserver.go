package config

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net"
	"path/filepath"
	"slices"
	"strconv"
)

// APIServer configures the balancer for the Kubernetes API.
type APIServer struct {
	// Listen is host:port, and the host may be empty; "": there is no balancer.
	Listen string `yaml:"listen,omitempty"`
	// Servers are the API servers, host:port. The default is ServerPort at the hosts of both
	// data nodes' peer addresses.
	Servers []string `yaml:"servers,omitempty"`
	// ServerPort is k3s's https-listen-port; 0 is DefaultAPIPort.
	ServerPort int `yaml:"server_port,omitempty"`
	// CAFile verifies the servers' certificates in health checks; "": they aren't verified.
	CAFile string `yaml:"ca_file,omitempty"`
	// CertFile and KeyFile authenticate kineshim in health checks; "": its requests are anonymous.
	CertFile string `yaml:"cert_file,omitempty"`
	KeyFile  string `yaml:"key_file,omitempty"`
	// MaxConnections limits concurrent connections; 0 is DefaultAPIConnections.
	MaxConnections int `yaml:"max_connections,omitempty"`
}

const (
	DefaultAPIPort = 6443
	// DefaultAPIConnections is far more than a cluster of this size needs, and well below the
	// service's limit of open files.
	DefaultAPIConnections = 5000
	maxAPIConnections     = 100_000
	maxAPIServers         = 16
)

func (n *Node) setAPIServerDefaults() {
	a := &n.APIServer
	if a.Listen == "" {
		return
	}
	setInt(&a.MaxConnections, DefaultAPIConnections)
	if len(a.Servers) > 0 || len(n.Members) < memberCount {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(n.Members)) {
		if e := n.Members[name]; !e.Witness() {
			if _, _, err := net.SplitHostPort(e.Peer); err == nil {
				a.Servers = append(a.Servers, a.On(e))
			}
		}
	}
}

func (m *fieldErrors) apiServer(a APIServer) {
	if a.Listen == "" {
		if len(a.Servers) > 0 || a.CAFile != "" || a.CertFile != "" || a.KeyFile != "" || a.MaxConnections != 0 ||
			a.ServerPort != 0 {
			m.add("apiserver.listen", "is not set, so the other apiserver keys have no effect")
		}
		return
	}
	m.hostPort("apiserver.listen", a.Listen)
	host, port, err := net.SplitHostPort(a.Listen)
	if err == nil && len(a.Servers) == 0 && isUnspecifiedHost(host) && port == a.port() {
		m.add("apiserver.listen", "port %s is used by the API server on this machine: choose another port, such as :7443",
			port)
	}
	if a.ServerPort < 0 || a.ServerPort > math.MaxUint16 {
		m.add("apiserver.server_port", "%d is not a port", a.ServerPort)
	}
	if len(a.Servers) > maxAPIServers {
		m.add("apiserver.servers", "has %d entries; the limit is %d", len(a.Servers), maxAPIServers)
	}
	for i, s := range a.Servers {
		key := fmt.Sprintf("apiserver.servers.%d", i)
		m.hostPort(key, s)
		host, port, _ := net.SplitHostPort(s)
		if host == "" {
			m.add(key, "%q has no host", s)
		}
		if lhost, lport, err := net.SplitHostPort(a.Listen); err == nil && port == lport &&
			(lhost == host || (lhost == "" || lhost == "0.0.0.0" || lhost == "::")) {
			m.add(key, "%q may be the balancer itself, which listens on %s", s, a.Listen)
		}
	}
	for _, f := range []struct{ key, path string }{
		{"ca_file", a.CAFile}, {"cert_file", a.CertFile}, {"key_file", a.KeyFile},
	} {
		if f.path != "" && !filepath.IsAbs(f.path) {
			m.add("apiserver."+f.key, "%q is not an absolute path", f.path)
		}
	}
	if (a.CertFile == "") != (a.KeyFile == "") {
		m.add("apiserver.cert_file", "cert_file and key_file must be set together")
	}
	if a.MaxConnections < 1 || a.MaxConnections > maxAPIConnections {
		m.add("apiserver.max_connections", "%d must be between 1 and %d", a.MaxConnections, maxAPIConnections)
	}
}

func (a APIServer) port() string { return strconv.Itoa(cmp.Or(a.ServerPort, DefaultAPIPort)) }

// On returns the default address of the Kubernetes API server on the member's machine.
func (a APIServer) On(m Member) string {
	host, _, _ := net.SplitHostPort(m.Peer)
	return net.JoinHostPort(host, a.port())
}

// MoveMember changes a member's addresses, and that of the API server on its machine.
func (n *Node) MoveMember(name string, to Member) {
	if i := slices.Index(n.APIServer.Servers, n.APIServer.On(n.Members[name])); i >= 0 {
		n.APIServer.Servers = slices.Clone(n.APIServer.Servers)
		n.APIServer.Servers[i] = n.APIServer.On(to)
	}
	n.Members = maps.Clone(n.Members)
	n.Members[name] = to
}
