package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
	"time"

	"google.golang.org/grpc"

	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/netio/mdns"
	"kineshim/internal/pki"
	"kineshim/internal/pki/grpctls"
)

// loadCredentials reads the operator's credentials, if there are any, for connections to other
// machines.
func (c *Client) loadCredentials() error {
	if c.credentials == "" && len(c.Sockets) == 0 {
		c.credentials = os.Getenv(CredentialsEnv)
	}
	switch {
	case c.credentials == "" && len(c.nodes) > 0:
		return errors.New("--node needs --credentials: nodes on other machines require a certificate")
	case c.credentials == "":
		return nil
	case len(c.Sockets) > 0:
		return errors.New("use either --socket, for a node on this machine, or --credentials, for nodes on other machines")
	}
	p, err := pki.LoadOperatorCredentials(c.credentials)
	if err != nil {
		return &exitcode.Error{Code: exitcode.Failed, Err: err}
	}
	if c.remote, err = p.Credentials(); err != nil {
		return &exitcode.Error{Code: exitcode.Failed, Err: fmt.Errorf("%s: %w", c.credentials, err)}
	}
	if end := c.remote.Validity().NotAfter; time.Now().After(end) {
		return exitcode.Errorf(exitcode.Failed,
			"%s: the certificate of %s expired on %s: issue a new one with kineshim operator",
			c.credentials, p.ID.Server, end.UTC().Format(time.DateTime))
	}
	if len(c.nodes) == 0 {
		c.nodes = p.Nodes
	}
	return nil
}

// IsRemote reports whether c connects to other machines, with an operator's credentials.
func (c *Client) IsRemote() bool { return c.remote != nil }

// DropCredentials makes c use control sockets from now on.
func (c *Client) DropCredentials() { c.remote = nil }

// targets returns the nodes to ask, in order: addresses if there are credentials, and otherwise
// control sockets.
func (c *Client) targets() []string {
	if c.remote != nil {
		return c.nodes
	}
	return c.SocketPaths()
}

// isNode accepts the certificates of data nodes.
func isNode(id pki.ID) error {
	if id.Role != pki.Data {
		return fmt.Errorf("the certificate belongs to %s, which is not a data node", id.Server)
	}
	return nil
}

// dialRemote connects to a node on another machine.
func (c *Client) dialRemote(ctx context.Context, address string) (*grpc.ClientConn, error) {
	config := c.remote.Client(isNode)
	dial := func(ctx context.Context) (net.Conn, error) { return (&net.Dialer{}).DialContext(ctx, "tcp", address) }
	// Test the connection first, because gRPC would hide the reason for a failure, and retry.
	raw, err := dial(ctx)
	if err == nil {
		err = tls.Client(raw, config).HandshakeContext(ctx)
		_ = raw.Close()
	}
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return nil, fmt.Errorf("%s: connection refused: is kineshim running on that machine, with control_listen set?",
			address)
	case errors.Is(err, context.DeadlineExceeded):
		return nil, fmt.Errorf("%s: timeout after %v: is the machine up, and does the firewall allow this port?",
			address, c.Timeout)
	case err != nil:
		return nil, fmt.Errorf("%s: %w", address, mdns.Explain(err))
	}
	return c.newConn(grpctls.Credentials(config), dial)
}

// RequireLocal returns an error for commands that nodes refuse to remote operators.
func (c *Client) RequireLocal(why string) error {
	if c.remote == nil {
		return nil
	}
	return exitcode.Errorf(exitcode.Unsafe, "%s: this isn't available remotely; run shimctl on the node itself, as root",
		why)
}
