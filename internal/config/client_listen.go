package config

import (
	"net"
	"net/netip"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// ClientListen are the addresses of the etcd endpoint, host:port each. The prefix http:// selects
// plain text and https:// TLS. Without a prefix, TLS is used if there are certificates.
type ClientListen []string

// maxClientListen is far more than the number of networks on such a machine.
const maxClientListen = 16

// UnmarshalYAML accepts a list, or a comma-separated string like etcd's --listen-client-urls.
func (l *ClientListen) UnmarshalYAML(v *yaml.Node) error {
	if v.Kind == yaml.SequenceNode {
		var list []string
		err := v.Decode(&list)
		*l = list
		return err
	}
	var text string
	err := v.Decode(&text)
	*l = ParseClientListen(text)
	return err
}

// ParseClientListen parses addresses separated by commas.
func ParseClientListen(text string) ClientListen {
	var l ClientListen
	for one := range strings.SplitSeq(text, ",") {
		l = append(l, strings.TrimSpace(one))
	}
	return l
}

// ClientTLS are the TLS files of the etcd endpoint. They mean the same as etcd's flags with those
// names.
type ClientTLS struct {
	// CertFile and KeyFile are the endpoint's certificate; "": it has none.
	CertFile string `yaml:"cert_file,omitempty"`
	KeyFile  string `yaml:"key_file,omitempty"`
	// ClientCertAuth requires clients to present a certificate from a CA in TrustedCAFile. As in
	// etcd, TrustedCAFile alone has the same effect. If neither is set, Node.AcceptPlainText
	// determines whether clients need one.
	ClientCertAuth bool   `yaml:"client_cert_auth,omitempty"`
	TrustedCAFile  string `yaml:"trusted_ca_file,omitempty"`
}

// Enabled reports whether there is a certificate.
func (t ClientTLS) Enabled() bool { return t.CertFile != "" }

func (t ClientTLS) verifiesClients() bool { return t.ClientCertAuth || t.TrustedCAFile != "" }

func (n *Node) refusesPlainText() bool { return n.AcceptPlainText != nil && !*n.AcceptPlainText }

// IssuesCertificates reports whether the cluster issues the certificates of the endpoint's clients
// and, unless the operator has one, that of the endpoint. AcceptPlainText false means that clients
// must present a certificate, even if the operator supplies the endpoint's own.
func (n *Node) IssuesCertificates() bool {
	return n.refusesPlainText() && !n.ClientTLS.verifiesClients()
}

// encrypts reports whether the endpoint has a certificate, from any issuer.
func (n *Node) encrypts() bool { return n.ClientTLS.Enabled() || n.refusesPlainText() }

// UnconfirmedPlainText returns the addresses at which the endpoint requires no client certificate,
// in plain text or with TLS, unless the file has accept_plain_text.
func (n *Node) UnconfirmedPlainText() []string {
	var all []string
	for _, a := range n.ClientAddresses() {
		if n.AcceptPlainText == nil && !(a.TLS && n.ClientTLS.verifiesClients()) {
			all = append(all, a.URL())
		}
	}
	return all
}

// ClientAddress is one address of the etcd endpoint.
type ClientAddress struct {
	HostPort string
	TLS      bool
}

// URL returns the address in the form that etcd's clients use.
func (a ClientAddress) URL() string {
	if a.TLS {
		return "https://" + a.HostPort
	}
	return "http://" + a.HostPort
}

// ClientAddresses parses ClientListen.
func (n *Node) ClientAddresses() []ClientAddress {
	var all []ClientAddress
	for _, s := range n.ClientListen {
		all = append(all, n.clientAddress(s))
	}
	return all
}

func (n *Node) clientAddress(s string) ClientAddress {
	if hp, ok := strings.CutPrefix(s, "http://"); ok {
		return ClientAddress{HostPort: hp}
	}
	if hp, ok := strings.CutPrefix(s, "https://"); ok {
		return ClientAddress{HostPort: hp, TLS: true}
	}
	return ClientAddress{HostPort: s, TLS: n.encrypts()}
}

// DialAddress returns the address at which a client on this machine can reach the listener.
func DialAddress(listen string) string {
	host, port, err := net.SplitHostPort(listen)
	if ip := net.ParseIP(host); err != nil || host != "" && (ip == nil || !ip.IsUnspecified()) {
		return listen
	} else if ip != nil && ip.To4() == nil {
		return "[::1]:" + port
	}
	return "127.0.0.1:" + port
}

// ClientURLs returns the URLs that are published in etcd's member list. A wildcard address is
// published as the one at which the other members reach this node. If all addresses are loopback
// ones, the virtual addresses are added for clients on other machines.
func (n *Node) ClientURLs() []string {
	own, _, err := net.SplitHostPort(n.Self().Peer)
	var all []string
	elsewhere := false
	for _, a := range n.ClientAddresses() {
		host, port, _ := net.SplitHostPort(a.HostPort) // it has been validated
		if isUnspecifiedHost(host) {
			if err != nil {
				continue
			}
			host, a.HostPort = own, net.JoinHostPort(own, port)
		}
		elsewhere = elsewhere || !loopback(host)
		all = append(all, a.URL())
	}
	if n.VIPEtcd.Port != 0 && !elsewhere {
		for _, v := range n.VIPs {
			if p, err := v.Prefix(); err == nil {
				all = append(all, ClientAddress{netip.AddrPortFrom(p.Addr(), uint16(n.VIPEtcd.Port)).String(), n.encrypts()}.URL())
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// ClientHosts returns the names and addresses for this node's certificate.
func (n *Node) ClientHosts() []string {
	hosts := []string{"127.0.0.1", "::1", "localhost"}
	for _, s := range n.ClientURLs() {
		if u, err := url.Parse(s); err == nil {
			hosts = append(hosts, u.Hostname())
		}
	}
	for _, v := range n.VIPs { // a wildcard address is served there too
		if p, err := v.Prefix(); err == nil {
			hosts = append(hosts, p.Addr().String())
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

func (m *fieldErrors) client(n *Node) {
	if len(n.ClientListen) == 0 || len(n.ClientListen) > maxClientListen {
		m.add("client_listen", "has %d addresses; must have between 1 and %d", len(n.ClientListen), maxClientListen)
	}
	seen, encrypted := map[string]bool{}, n.VIPEtcd.Port != 0
	for _, a := range n.ClientAddresses() {
		m.hostPort("client_listen", a.HostPort)
		if seen[a.HostPort] {
			m.add("client_listen", "%q is listed twice", a.HostPort)
		}
		seen[a.HostPort] = true
		encrypted = encrypted || a.TLS
		host, _, err := net.SplitHostPort(a.HostPort)
		switch {
		case a.TLS && !n.encrypts():
			m.add("client_listen", "%q needs client_tls.cert_file and client_tls.key_file, or accept_plain_text: "+
				"false, which makes the cluster issue the certificates", a.URL())
		case !a.TLS && n.refusesPlainText():
			m.add("client_listen", "%q is plain text, which accept_plain_text: false forbids: "+
				"use https://%s, or set accept_plain_text: true", a.URL(), a.HostPort)
		case err == nil && !a.TLS && !loopback(host) && n.ClientTLS.Enabled():
			m.add("client_listen", "%q is plain text, which is allowed only on loopback addresses: use https://%s",
				a.URL(), a.HostPort)
		case err == nil && !a.TLS && !loopback(host):
			m.add("client_listen", "%q is not a loopback address, and connections from other machines require TLS: "+
				"set client_tls", a.HostPort)
		}
	}
	m.tls("client_tls", n.ClientTLS)
	if n.ClientTLS.Enabled() && !encrypted {
		m.add("client_tls", "has no effect, because client_listen has only plain-text addresses (http://) and there "+
			"is no vip_etcd")
	}
}

func (m *fieldErrors) tls(key string, t ClientTLS) {
	if (t.CertFile == "") != (t.KeyFile == "") {
		m.add(key+".cert_file", "cert_file and key_file must be set together")
	}
	if !t.Enabled() && t.KeyFile == "" && (t.ClientCertAuth || t.TrustedCAFile != "") {
		m.add(key+".cert_file", "is not set, so the other %s keys have no effect", key)
	}
	if t.ClientCertAuth && t.TrustedCAFile == "" {
		m.add(key+".trusted_ca_file",
			"required by client_cert_auth: set it to the CA bundle that verifies client certificates")
	}
	for _, f := range []struct{ key, path string }{
		{"cert_file", t.CertFile}, {"key_file", t.KeyFile}, {"trusted_ca_file", t.TrustedCAFile},
	} {
		if f.path != "" && !filepath.IsAbs(f.path) {
			m.add(key+"."+f.key, "%q is not an absolute path", f.path)
		}
	}
}
