package main

import (
	"context"
	"fmt"
	"os"
	"os/user"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/proto"
)

// recordGrace is the extra time for a change of the cluster record. A majority must store it, if
// necessary after an election.
const recordGrace = 5 * time.Second

// recordChange sends a request that changes the cluster record.
func (a *app) recordChange(ctx context.Context, request func(context.Context, proto.ControlClient) error) error {
	n, err := a.open(ctx)
	if err != nil {
		return err
	}
	defer n.close()
	ask, cancel := context.WithTimeout(ctx, a.timeout+recordGrace)
	defer cancel()
	if err := request(ask, n.control); err != nil {
		return explainCallError(n.socket, err)
	}
	return nil
}

// operator returns the user's name for the history, such as "anna@rack1". With sudo, it is the
// invoking user.
func operator() string {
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

// checkDataNode detects a misspelled name before any request.
func checkDataNode(st *proto.StatusResponse, name string) error {
	var names []string
	for _, n := range st.GetNodes() {
		if n.GetRole() == proto.WitnessRole {
			if n.GetName() == name {
				return exitWith(exitUsage, "%s is the witness: it has no data and can't be promoted", name)
			}
			continue
		}
		if n.GetName() == name {
			return nil
		}
		names = append(names, n.GetName())
	}
	return exitWith(exitUsage, "there is no node %q: this cluster's data nodes are %s", name, strings.Join(names, " and "))
}

// defaultPromoteWait limits the wait for a promotion. A switchover takes less than a second, unless
// the standby still has a lot of WAL to replay.
const defaultPromoteWait = time.Minute

// promote sends the request and prints the result. If the outcome is unknown, it doesn't report a
// failure.
func (a *app) promote(ctx context.Context, n *node, req *proto.PromoteRequest, wait time.Duration) error {
	wctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	resp, err := n.control.Promote(wctx, req)
	switch code := status.Code(err); {
	case err == nil && resp.GetDone():
		fmt.Fprintf(a.stdout, "%s is now the primary: epoch %d, took %s.\n", req.GetNode(), resp.GetEpoch(),
			showMillis(resp.GetTookMs()))
		return nil
	case err == nil:
		return refused(req.GetNode(), resp.GetReason())
	case code == codes.FailedPrecondition:
		return refused(req.GetNode(), status.Convert(err).Message())
	case code == codes.Aborted:
		return fmt.Errorf("%s\nthe promotion of %s has started and may still succeed: see shimctl status and shimctl history",
			status.Convert(err).Message(), req.GetNode())
	case code == codes.DeadlineExceeded:
		return fmt.Errorf("timeout: %s is not serving after %v, but the promotion may still succeed: "+
			"see shimctl status and shimctl history", req.GetNode(), wait)
	case code == codes.Canceled || code == codes.Unavailable:
		return fmt.Errorf("%w\nthe promotion of %s was requested and may still succeed: "+
			"see shimctl status and shimctl history",
			explainCallError(n.socket, err), req.GetNode())
	default:
		return explainCallError(n.socket, err)
	}
}

func refused(node, reason string) error {
	if reason == "" {
		reason = "the node gave no reason; see its log (journalctl -u kineshim)"
	}
	return exitWith(exitUnsafe, "%s was not promoted, nothing has changed: %s", node, reason)
}
