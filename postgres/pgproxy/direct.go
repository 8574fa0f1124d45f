package pgproxy

import (
	"bufio"
	"crypto/tls"
	"net"
	"slices"

	"kineshim/internal/netio/accept"
)

// A client of PostgreSQL 17 or later may start with TLS immediately (sslnegotiation=direct) instead
// of asking for it first. It then names the protocol, and the server must do so too. So the
// handshake proves that both mean PostgreSQL's protocol.

// alpn is PostgreSQL's name for its protocol.
const alpn = "postgresql"

// isDirect reports whether the client starts with TLS.
func isDirect(from *bufio.Reader) bool {
	b, err := from.Peek(1)
	return err == nil && b[0] == accept.TLSHandshake
}

// buffered is a connection of which some bytes have already been read.
type buffered struct {
	net.Conn
	from *bufio.Reader
}

func (b buffered) Read(p []byte) (int, error) { return b.from.Read(p) }

// namingProtocol returns a configuration that agrees on PostgreSQL's protocol with clients that
// name it. Clients that name another one are served as if they had named none, since PostgreSQL
// ignored that before version 17.
func namingProtocol(c *tls.Config) *tls.Config {
	outer := c.Clone()
	outer.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		inner := c
		if c.GetConfigForClient != nil {
			own, err := c.GetConfigForClient(hello)
			if err != nil {
				return nil, err
			}
			if own != nil {
				inner = own
			}
		}
		inner = inner.Clone()
		inner.NextProtos = nil
		if slices.Contains(hello.SupportedProtos, alpn) {
			inner.NextProtos = []string{alpn}
		}
		return inner, nil
	}
	return outer
}
