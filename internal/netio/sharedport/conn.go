package sharedport

import (
	"context"
	"crypto/tls"
	"errors"
	"net"

	"google.golang.org/grpc/credentials"
)

// routedConn is a connection whose TLS layer, if any, has been terminated.
type routedConn struct {
	net.Conn
	// tls is nil for plain text.
	tls *tls.ConnectionState
}

// acceptedCredentials are the gRPC server's credentials for connections whose TLS handshake is
// already done.
type acceptedCredentials struct{}

var errNotAccepted = errors.New("sharedport: only for connections that a Server has accepted")

// ServerHandshake passes the client's certificate on to gRPC.
func (acceptedCredentials) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c, ok := raw.(*routedConn)
	if !ok {
		return nil, nil, errNotAccepted
	}
	if c.tls == nil {
		return c, nil, nil
	}
	return c, credentials.TLSInfo{
		State: *c.tls, SecurityLevel: credentials.PrivacyAndIntegrity,
	}, nil
}

// ClientHandshake always fails, because these are a server's credentials.
func (acceptedCredentials) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errNotAccepted
}

func (acceptedCredentials) Info() credentials.ProtocolInfo { return credentials.ProtocolInfo{} }

func (acceptedCredentials) Clone() credentials.TransportCredentials { return acceptedCredentials{} }

func (acceptedCredentials) OverrideServerName(string) error { return nil }
