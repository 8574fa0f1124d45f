package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"kineshim/proto"
	"kineshim/testkit/wait"
)

// A frozen node never responds.
const askWithin = time.Second

// Control is a client of the data node's control socket. Close it with the cluster.
func (c *Cluster) Control(node string) (proto.ControlClient, error) {
	conn, err := c.controlConn(node)
	return proto.NewControlClient(conn), err
}

// AuthorityControl is the part of the data node's control API that renews certificates.
func (c *Cluster) AuthorityControl(node string) (proto.AuthorityControlClient, error) {
	conn, err := c.controlConn(node)
	return proto.NewAuthorityControlClient(conn), err
}

func (c *Cluster) controlConn(node string) (*grpc.ClientConn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	conn := c.control[node]
	if conn == nil {
		var err error
		conn, err = grpc.NewClient("unix:"+c.SocketPath(node), grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: askWithin,
				Backoff: backoff.Config{BaseDelay: 10 * time.Millisecond, Multiplier: 1.5, MaxDelay: 100 * time.Millisecond}}))
		if err != nil {
			return nil, fmt.Errorf("control of %s: %w", node, err)
		}
		c.control[node] = conn
	}
	return conn, nil
}

func (c *Cluster) Status(ctx context.Context, via string) (*proto.StatusResponse, error) {
	control, err := c.Control(via)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	s, err := control.Status(ctx, &proto.StatusRequest{})
	if err != nil {
		return nil, fmt.Errorf("status of %s: %w", via, err)
	}
	return s, nil
}

const answerWithin = 30 * time.Second

// StatusOf retries Status until the node responds: on a busy machine, one request may time out.
func (c *Cluster) StatusOf(ctx context.Context, via string) (last *proto.StatusResponse, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	err = c.WaitStatus(ctx, via, via+" answers", func(s *proto.StatusResponse) string {
		last = s
		return ""
	})
	return last, err
}

// Self is the state of the node that answered, as it reports it; nil if it doesn't.
func Self(s *proto.StatusResponse) *proto.NodeState {
	for _, n := range s.GetNodes() {
		if n.GetName() == s.GetNode() {
			return n.GetState()
		}
	}
	return nil
}

// Primary is the data node whose gate is open; empty if none is.
func (c *Cluster) Primary(ctx context.Context) string {
	for _, node := range DataNodes {
		if c.Running(node) {
			if s, err := c.Status(ctx, node); err == nil && Self(s).GetGateOpen() {
				return node
			}
		}
	}
	return ""
}

const (
	// primaryWithin and armedWithin are the timeouts of the waits below. The latter allows for
	// creating several clusters at once on a busy machine; callers that check timing pass a shorter
	// deadline.
	primaryWithin = 30 * time.Second
	armedWithin   = 5 * time.Minute
)

// WaitPrimary waits until a data node serves, and returns it.
func (c *Cluster) WaitPrimary(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, primaryWithin)
	defer cancel()
	var primary string
	err := wait.Until(ctx, "a node serves", func() string {
		if primary = c.Primary(ctx); primary == "" {
			return "no gate is open"
		}
		return ""
	})
	return primary, err
}

// WaitStatus waits until check finds nothing wrong with the node's status.
func (c *Cluster) WaitStatus(ctx context.Context, via, what string, check Check) error {
	return wait.Until(ctx, what, func() string {
		s, err := c.Status(ctx, via)
		if err != nil {
			return err.Error()
		}
		return check(s)
	})
}

// WaitArmed waits until the primary reports that an automatic failover would succeed, and the
// standby agrees on who is primary.
func (c *Cluster) WaitArmed(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, armedWithin)
	defer cancel()
	return wait.Until(ctx, "failover is armed", func() string {
		primary := c.Primary(ctx)
		if primary == "" {
			return "no gate is open; " + c.describe(ctx)
		}
		s, err := c.Status(ctx, primary)
		if err != nil {
			return err.Error()
		}
		if !s.GetArmed() {
			return fmt.Sprintf("primary %s, mode %s: %s", primary, s.GetMode(), strings.Join(s.GetNotArmed(), "; "))
		}
		o, err := c.Status(ctx, Other(primary))
		if err != nil {
			return err.Error()
		}
		if o.GetPrimary() != c.Name(primary) || o.GetEpoch() != s.GetEpoch() {
			return fmt.Sprintf("%s knows primary %s in epoch %d, not %s in %d",
				o.GetNode(), o.GetPrimary(), o.GetEpoch(), primary, s.GetEpoch())
		}
		return ""
	})
}

// describe returns the nodes' reasons why the datastore is unavailable.
func (c *Cluster) describe(ctx context.Context) string {
	var out []string
	for _, node := range DataNodes {
		s, err := c.Status(ctx, node)
		if err != nil {
			out = append(out, fmt.Sprintf("%s: %v", node, err))
			continue
		}
		st := Self(s)
		out = append(out, fmt.Sprintf("%s: epoch %d, primary %s, mode %s, PostgreSQL %s (%s), gate: %s, %s %s", node,
			s.GetEpoch(), s.GetPrimary(), s.GetMode(), st.GetRole(), st.GetRoleReason(), st.GetGateReason(),
			st.GetProgress().GetWhat(), st.GetProgress().GetStep()))
	}
	return strings.Join(out, " | ")
}

// Switchover makes the node the primary, as an operator does, and returns when it serves.
func (c *Cluster) Switchover(ctx context.Context, to string) error {
	control, err := c.Control(to)
	if err != nil {
		return err
	}
	resp, err := control.Promote(ctx, &proto.PromoteRequest{Node: c.Name(to), Operator: "test"})
	if err == nil && !resp.GetDone() {
		err = errors.New(resp.GetReason())
	}
	if err != nil {
		return fmt.Errorf("switchover to %s: %w", to, err)
	}
	return nil
}
