package grpctls

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"sync"

	"google.golang.org/grpc/credentials"

	"kineshim/internal/pki"
)

// PeerConns tracks open connections by the peer's certificate, so that they can be closed when the
// peer isn't trusted anymore. The zero value is ready to use.
type PeerConns struct {
	mu    sync.Mutex // guards conns
	conns map[net.Conn]*x509.Certificate
}

// Credentials returns credentials for a server or client whose connections are to be tracked.
func (p *PeerConns) Credentials(c *tls.Config) credentials.TransportCredentials {
	return transport{credentials.NewTLS(c), p}
}

// CloseIf closes the connections whose peer's certificate matches, and returns their number.
func (p *PeerConns) CloseIf(match func(*x509.Certificate) bool) int {
	return p.Select(match).Close()
}

// Select returns the open connections whose peer's certificate matches.
func (p *PeerConns) Select(match func(*x509.Certificate) bool) Selection {
	p.mu.Lock()
	defer p.mu.Unlock()
	var selected Selection
	for c, cert := range p.conns {
		if match(cert) {
			selected = append(selected, c)
		}
	}
	return selected
}

// Selection is a set of connections, some of which may have closed since.
type Selection []net.Conn

// Close closes the connections, and returns their number.
func (s Selection) Close() int {
	for _, c := range s {
		c.Close() // gRPC notices, and removes it
	}
	return len(s)
}

func (p *PeerConns) add(raw net.Conn, info credentials.AuthInfo) {
	t, ok := info.(credentials.TLSInfo)
	if p == nil || !ok || len(t.State.PeerCertificates) == 0 {
		return
	}
	cert := t.State.PeerCertificates[0]
	if _, err := pki.IDOf(cert); err != nil {
		return // the TLS configuration decides whether peers without an ID are accepted
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conns == nil {
		p.conns = map[net.Conn]*x509.Certificate{}
	}
	p.conns[raw] = cert
}

func (p *PeerConns) remove(raw net.Conn) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.conns, raw)
}
