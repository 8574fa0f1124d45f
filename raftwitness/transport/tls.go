package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"

	"kineshim/internal/netio/accept"
	"kineshim/internal/pki"
	"kineshim/raftwitness/transport/link"
)

// Protocol is the ALPN name of the protocol between voters.
const Protocol = "kineshim-raft/1"

// AnyMember accepts the certificate of each member of the cluster. Whether it may speak as a
// certain server is checked when its hello has named that.
func AnyMember(id pki.ID) error {
	if !id.Role.Member() {
		return fmt.Errorf("the certificate of %s is for the role %s, which doesn't vote", id.Server, id.Role)
	}
	return nil
}

// OtherAuthority returns the member whose certificate was refused because it is from a CA that
// isn't trusted here. Anyone can create such a certificate.
func OtherAuthority(err error) (pki.ID, bool) {
	var unknown x509.UnknownAuthorityError
	if !errors.As(err, &unknown) || unknown.Cert == nil {
		return pki.ID{}, false
	}
	id, err := pki.IDOf(unknown.Cert)
	return id, err == nil
}

// secure does the TLS handshake if the connection begins with one, with the certificates of the
// cluster that the caller names. It returns nil for a connection that was passed to an
// extraProtocol.
func (l *Listener) secure(ctx context.Context, raw net.Conn) (net.Conn, error) {
	c, isTLS, err := accept.DetectTLS(raw)
	if errors.Is(err, io.EOF) { // a test whether this machine is up
		return nil, raw.Close()
	}
	if err != nil {
		return nil, fmt.Errorf("read hello: %w", err)
	}
	if !isTLS {
		return c, nil
	}
	var at *extraProtocol
	server := tls.Server(c, &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetConfigForClient: func(h *tls.ClientHelloInfo) (*tls.Config, error) {
			if at = l.extraProtocolFor(h); at != nil {
				return at.tls, nil
			}
			return l.configFor(h.ServerName)
		},
	})
	if err := server.HandshakeContext(ctx); err != nil {
		return c, fmt.Errorf("TLS: %w", err)
	}
	if at != nil {
		at.receive(ctx, server)
		return nil, nil
	}
	tc, err := pki.IdentifyPeer(server)
	if err != nil {
		return c, fmt.Errorf("TLS: %w", err)
	}
	return tc, nil
}

// extraProtocol handles connections from machines that aren't members yet.
type extraProtocol struct {
	server, protocol string
	tls              *tls.Config
	receive          func(context.Context, net.Conn)
}

// Receive passes connections that select the protocol and the cluster, by ALPN and SNI, to receive,
// which must close them. Its context has a short deadline.
func (l *Listener) Receive(cluster, protocol string, config *tls.Config, receive func(context.Context, net.Conn)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.extraProtocols = append(l.extraProtocols, extraProtocol{pki.ServerName(cluster), protocol, config, receive})
}

func (l *Listener) extraProtocolFor(h *tls.ClientHelloInfo) *extraProtocol {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, r := range l.extraProtocols {
		if r.server == h.ServerName && slices.Contains(h.SupportedProtos, r.protocol) {
			return &l.extraProtocols[i]
		}
	}
	return nil
}

func (l *Listener) configFor(name string) (*tls.Config, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, g := range l.groups {
		if g.cfg.TLS != nil && pki.ServerName(g.id.ClusterID) == name {
			return g.cfg.TLS, nil
		}
	}
	return nil, fmt.Errorf("cluster %q %w", strings.SplitN(name, ".", 2)[0], errUnknownCluster)
}

// errPlain refuses a connection without TLS.
var errPlain = errors.New("this cluster's voters speak TLS only: the caller runs another version, or is not a voter")

// authenticate checks that the other end of the connection may speak as the server, and returns the
// server's role by its certificate. Without TLS, in tests, the role is that of the member whose
// name begins the server ID.
func (g *Group) authenticate(c net.Conn, server string) (pki.Role, error) {
	if g.cfg.TLS == nil {
		p, _ := g.id.PeerByName(server[:max(0, strings.LastIndex(server, "-"))])
		return pki.Role(p.Role), nil
	}
	tc, ok := tlsOf(c)
	switch {
	case !ok:
		return "", errPlain
	case tc.Peer.Cluster != g.id.ClusterID:
		return "", fmt.Errorf("the certificate belongs to a member of cluster %s", tc.Peer.Cluster)
	case tc.Peer.Server != server:
		return "", fmt.Errorf("it claims to be %q, but its certificate belongs to %q", server, tc.Peer.Server)
	}
	if _, onLink := c.(*link.Stream); !onLink { // a link's certificate may be outdated
		g.mu.Lock()
		g.shown[server] = certificateOf(c)
		g.mu.Unlock()
	}
	return tc.Peer.Role, nil
}

// tlsOf returns the TLS connection that c is, or that carries it.
func tlsOf(c net.Conn) (_ *pki.Conn, secure bool) {
	if stream, ok := c.(*link.Stream); ok {
		c = stream.Link.Conn()
	}
	tc, secure := c.(*pki.Conn)
	return tc, secure
}

// certificateOf returns the other end's certificate; nil without TLS.
func certificateOf(c net.Conn) *x509.Certificate {
	if tc, secure := tlsOf(c); secure {
		return tc.ConnectionState().PeerCertificates[0]
	}
	return nil
}
