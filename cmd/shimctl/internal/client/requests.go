package client

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/user"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/proto"
)

// RecordGrace is the extra time for a change of the cluster record. A majority must store it, if
// necessary after an election.
const RecordGrace = 5 * time.Second

// RecordChange sends a request that changes the cluster record.
func (c *Client) RecordChange(ctx context.Context, request func(context.Context, proto.ControlClient) error) error {
	n, err := c.Open(ctx)
	if err != nil {
		return err
	}
	defer n.Close()
	ask, cancel := context.WithTimeout(ctx, c.Timeout+RecordGrace)
	defer cancel()
	if err := request(ask, n.Control); err != nil {
		return ExplainCallError(n.Address, err)
	}
	return nil
}

// Operator returns the user's name for the history, such as "anna@rack1". With sudo, it is the
// invoking user.
func Operator() string {
	name := os.Getenv("SUDO_USER")
	if name == "" {
		name = fmt.Sprintf("uid %d", os.Getuid())
		if u, err := user.Current(); err == nil {
			name = u.Username
		}
	}
	host, err := os.Hostname()
	if err != nil {
		return name
	}
	return name + "@" + host
}

// CheckDataNode detects a misspelled name before any request.
func CheckDataNode(st *proto.StatusResponse, name string) error {
	var names []string
	for _, n := range st.GetNodes() {
		if n.GetRole() == proto.WitnessRole {
			if n.GetName() == name {
				return exitcode.Errorf(exitcode.Usage, "%s is the witness: it has no data and can't be promoted", name)
			}
			continue
		}
		if n.GetName() == name {
			return nil
		}
		names = append(names, n.GetName())
	}
	return exitcode.Errorf(exitcode.Usage, "there is no node %q: this cluster's data nodes are %s", name,
		strings.Join(names, " and "))
}

// DefaultPromoteWait limits the wait for a promotion. A switchover takes less than a second, unless
// the standby still has a lot of WAL to replay.
const DefaultPromoteWait = time.Minute

// Promote sends the request and prints the result. If the outcome is unknown, it doesn't report a
// failure.
func (n *Node) Promote(ctx context.Context, out io.Writer, req *proto.PromoteRequest, wait time.Duration) error {
	wctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	resp, err := n.Control.Promote(wctx, req)
	switch code := status.Code(err); {
	case err == nil && resp.GetDone():
		fmt.Fprintf(out, "%s is now the primary: epoch %d, took %s.\n", req.GetNode(), resp.GetEpoch(),
			render.Millis(resp.GetTookMs()))
		return nil
	case err == nil:
		return NotPromoted(req.GetNode(), resp.GetReason())
	case code == codes.FailedPrecondition:
		return NotPromoted(req.GetNode(), status.Convert(err).Message())
	case code == codes.Aborted:
		return fmt.Errorf("%s\nthe promotion of %s has started and may still succeed: see shimctl status and shimctl history",
			status.Convert(err).Message(), req.GetNode())
	case code == codes.DeadlineExceeded:
		return fmt.Errorf("timeout: %s is not serving after %v, but the promotion may still succeed: "+
			"see shimctl status and shimctl history", req.GetNode(), wait)
	case code == codes.Canceled || code == codes.Unavailable:
		return fmt.Errorf("%w\nthe promotion of %s was requested and may still succeed: "+
			"see shimctl status and shimctl history",
			ExplainCallError(n.Address, err), req.GetNode())
	default:
		return ExplainCallError(n.Address, err)
	}
}

// NotPromoted returns the error for a promotion that the node has refused.
func NotPromoted(node, reason string) error {
	if reason == "" {
		reason = "the node gave no reason; see its log (journalctl -u kineshim)"
	}
	return exitcode.Errorf(exitcode.Unsafe, "%s was not promoted, nothing has changed: %s", node, reason)
}
