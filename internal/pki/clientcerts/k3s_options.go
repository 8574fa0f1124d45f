package clientcerts

import (
	"fmt"
	"net"
	"net/url"
	"strings"

	"kineshim/internal/process/service"
)

// K3sConfig is k3s's configuration file.
const K3sConfig = "/etc/rancher/k3s/config.yaml"

func (d Dir) options(url string) [][2]string {
	return [][2]string{
		{"datastore-endpoint", url}, {"datastore-cafile", d.CA()}, {"datastore-certfile", d.Cert()},
		{"datastore-keyfile", d.Key()},
	}
}

// K3sCommand returns the command line of a k3s server that uses the endpoint at url.
func (d Dir) K3sCommand(url string) string {
	words := []string{"k3s server"}
	for _, o := range d.options(url) {
		words = append(words, service.ShellQuote("--"+o[0]+"="+o[1]))
	}
	return strings.Join(words, " ")
}

// K3sYAML returns the same options as lines for K3sConfig.
func (d Dir) K3sYAML(url string) []string {
	var lines []string
	for _, o := range d.options(url) {
		lines = append(lines, fmt.Sprintf("%s: %s", o[0], forYAML(o[1])))
	}
	return lines
}

// forYAML quotes an address or an absolute path if a part of it would be parsed as a comment or a
// key.
func forYAML(value string) string {
	if !strings.Contains(value, " #") && !strings.Contains(value, ": ") {
		return value
	}
	return "'" + strings.ReplaceAll(value, "'", "''") + "'"
}

// K3sCertificateYAML returns only the lines with k3s's own certificate, for an endpoint whose
// certificate is an operator's.
func (d Dir) K3sCertificateYAML() []string { return d.K3sYAML("")[2:] }

// PlainTextRisk explains the risk of addresses, as URLs, at which clients need no certificate.
func PlainTextRisk(addresses []string) string {
	who := "every account on the machine, and every pod on the machine's network,"
	for _, a := range addresses {
		if u, err := url.Parse(a); err == nil && u.Hostname() != "localhost" && !net.ParseIP(u.Hostname()).IsLoopback() {
			who = "anyone who can connect"
		}
	}
	return strings.Join(addresses, ", ") + " requires no client certificate: " + who +
		" can read and change the whole cluster, unless access control is enabled"
}
