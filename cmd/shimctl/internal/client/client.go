// Package client connects shimctl to a data node, through its control socket or with an operator's
// credentials. It explains failures with their remedy, and has the requests that several commands
// send.
package client

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/pflag"

	"kineshim/internal/pki"
)

const (
	// DefaultSocket is used unless a flag, SocketEnv, CredentialsEnv or kineshim.yaml names something else.
	DefaultSocket  = "/var/lib/kineshim/control.sock"
	SocketEnv      = "KINESHIM_SOCKET"
	CredentialsEnv = "KINESHIM_CREDENTIALS"
	// defaultTimeout limits each request except a promotion. A node responds from memory within
	// milliseconds, so one that takes seconds is hung, and the next socket is tried.
	defaultTimeout = 3 * time.Second
)

// Client finds a data node that responds, as the global flags direct.
type Client struct {
	// Sockets are the values of --socket; SocketPaths adds the defaults.
	Sockets []string
	// Timeout limits each request.
	Timeout time.Duration
	// PrintsJSON means that text from the nodes is passed through unchanged.
	PrintsJSON bool

	stderr io.Writer
	// credentials is the file for access to other machines. nodes override the addresses in it.
	credentials string
	nodes       []string
	// remote has the file's credentials; nil: control sockets are used.
	remote  *pki.Credentials
	service serviceState
}

// New returns a Client that reports the nodes that it skips on stderr.
func New(stderr io.Writer) *Client { return &Client{stderr: stderr} }

// AddFlags declares the flags that configure c. Call ApplyFlags after they have been parsed.
func (c *Client) AddFlags(flags *pflag.FlagSet) {
	flags.StringArrayVar(&c.Sockets, "socket", nil, "`path` of a server's control socket; can be repeated")
	flags.StringVar(&c.credentials, "credentials", "",
		"connect from another machine, with a `file` from kineshim operator")
	flags.StringArrayVar(&c.nodes, "node", nil,
		"a server's `host:port`, overriding those in --credentials; can be repeated")
	flags.DurationVar(&c.Timeout, "timeout", defaultTimeout, "timeout for each request to a server")
}

// ApplyFlags validates the flags, and loads the credentials. With onlyHere, it ignores those that
// only the environment names.
func (c *Client) ApplyFlags(onlyHere bool) error {
	if c.Timeout <= 0 {
		return fmt.Errorf("--timeout=%v must be positive", c.Timeout)
	}
	if onlyHere && c.credentials == "" && len(c.nodes) == 0 {
		return nil
	}
	return c.loadCredentials()
}
