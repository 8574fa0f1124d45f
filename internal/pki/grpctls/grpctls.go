// Package grpctls turns package pki's TLS configurations into gRPC's transport credentials. It is a
// package of its own so that the witness doesn't link gRPC.
package grpctls

import (
	"context"
	"crypto/tls"
	"net"

	"google.golang.org/grpc/credentials"

	"kineshim/internal/netio/rawio"
)

// transport is gRPC's TLS, with connections that close at once.
type transport struct {
	credentials.TransportCredentials
	conns *PeerConns // nil: connections aren't tracked
}

// Credentials returns transport credentials for the TLS configuration.
func Credentials(c *tls.Config) credentials.TransportCredentials {
	return transport{credentials.NewTLS(c), nil}
}

func (t transport) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn,
	credentials.AuthInfo, error) {
	c, info, err := t.TransportCredentials.ClientHandshake(ctx, authority, rawio.Wrap(raw))
	if err != nil {
		return nil, info, err
	}
	t.conns.add(raw, info)
	return abruptConn{c, raw, t.conns}, info, nil
}

func (t transport) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c, info, err := t.TransportCredentials.ServerHandshake(raw)
	if err != nil {
		return nil, info, err
	}
	t.conns.add(raw, info)
	return abruptConn{c, raw, t.conns}, info, nil
}

func (t transport) Clone() credentials.TransportCredentials {
	return transport{t.TransportCredentials.Clone(), t.conns}
}

// abruptConn closes the TCP connection without TLS's closing handshake, which can wait for a frozen
// peer.
type abruptConn struct {
	net.Conn
	raw   net.Conn
	conns *PeerConns
}

func (c abruptConn) Close() error {
	c.conns.remove(c.raw)
	return c.raw.Close()
}
