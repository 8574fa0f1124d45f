package client

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"syscall"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/config"
	"kineshim/internal/process/unitstatus"
)

// ErrSocketPermission means that this user may not open the control socket.
var ErrSocketPermission = errors.New("permission denied: run it as the user that kineshim runs as (sudo shimctl ...)")

// explainDialError explains why a socket can't be used, and what to do.
func explainDialError(path string, err error) error {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%s: no such socket: is kineshim running on this machine (systemctl status kineshim)? "+
			"If it uses another configuration file, use --socket PATH or %s", path, SocketEnv)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%s: %w", path, ErrSocketPermission)
	case errors.Is(err, syscall.ECONNREFUSED):
		return fmt.Errorf("%s: connection refused: kineshim has stopped or crashed; see its log (journalctl -u kineshim)",
			path)
	default:
		return fmt.Errorf("%s: %w", path, err)
	}
}

// ExplainCallError translates a node's error for operators.
func ExplainCallError(path string, err error) error {
	s := status.Convert(err)
	switch s.Code() {
	case codes.Unimplemented:
		return fmt.Errorf("%s: this node's kineshim doesn't support the command: "+
			"install the same version on all nodes (shimctl version)", path)
	case codes.DeadlineExceeded:
		return fmt.Errorf("%s: timeout waiting for a response; see shimctl status", path)
	case codes.Canceled:
		return errors.New("interrupted")
	case codes.PermissionDenied, codes.Unauthenticated:
		return exitcode.Errorf(exitcode.Unsafe, "%s: refused: %s", path, s.Message())
	case codes.Unavailable:
		return fmt.Errorf("%s: the connection to kineshim was lost (%s); see its log (journalctl -u kineshim)",
			path, s.Message())
	default:
		return fmt.Errorf("%s: %s", path, s.Message())
	}
}

// ExplainRefusal is ExplainCallError for calls that refuse with a status code.
func ExplainRefusal(n *Node, err error) error {
	switch s := status.Convert(err); s.Code() {
	case codes.OK:
		return nil
	case codes.FailedPrecondition:
		return exitcode.Errorf(exitcode.Unsafe, "%s", s.Message())
	}
	return ExplainCallError(n.Address, err)
}

// IsRefusal reports whether every node that was tried has denied access, which waiting won't fix.
func IsRefusal(err error) bool {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		for _, err := range joined.Unwrap() {
			if !IsRefusal(err) {
				return false
			}
		}
		return true
	}
	var exit *exitcode.Error
	return errors.Is(err, ErrSocketPermission) || errors.As(err, &exit) && exit.Code == exitcode.Unsafe
}

// explainEvery limits how often status --watch and wait run systemctl and journalctl.
const explainEvery = 2 * time.Second

var kineshimService = unitstatus.Service{
	Name: "kineshim", Config: config.DefaultNodeFile, Setup: "kineshim init or kineshim join",
}

// serviceState caches what systemd knows about kineshim.service.
type serviceState struct {
	unitstatus.Explanation
	at time.Time
}

// explainSocket explains why a control socket can't be used. If no process listens on it, systemd
// usually knows why.
func (c *Client) explainSocket(ctx context.Context, path string, dialErr error) error {
	err := explainDialError(path, dialErr)
	if !errors.Is(dialErr, fs.ErrNotExist) && !errors.Is(dialErr, syscall.ECONNREFUSED) {
		return err
	}
	if time.Since(c.service.at) > explainEvery {
		c.service = serviceState{kineshimService.Explain(ctx), time.Now()}
	}

	s := c.service
	servicePath, configErr := serviceSocket()
	switch {
	case s.Text != "" && path == servicePath:
		return errors.New(s.Text)
	case s.Failing: // another socket may not be the service's
		return fmt.Errorf("%w\n%s", err, s.Text)
	case configErr != nil && path == servicePath:
		return fmt.Errorf("%w\nThat is the default socket, because the configuration can't be used: %v", err, configErr)
	}
	return err
}
