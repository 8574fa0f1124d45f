package cluster

import (
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"strings"

	"kineshim/proto"
	"kineshim/testkit/program"
)

// startWithRemoteWitness starts the data nodes of a new cluster, and adds a remote witness.
func (c *Cluster) startWithRemoteWitness(ctx context.Context) error {
	for _, node := range DataNodes {
		if c.Running(node) {
			continue
		}
		if err := c.Start(ctx, node); err != nil {
			return err
		}
	}

	// The replacement is refused until both data nodes vote, and one serves.
	ctx, cancel := context.WithTimeout(ctx, armedWithin)
	defer cancel()
	err := c.WaitStatus(ctx, B, "the standby streams", func(s *proto.StatusResponse) string {
		if !Self(s).GetStreaming() {
			return "PostgreSQL is " + Self(s).GetRole()
		}
		return ""
	})
	if err != nil {
		return err
	}
	return c.EnrollRemoteWitness(ctx, A)
}

// EnrollRemoteWitness replaces the witness with a remote one at the same address, and starts that.
// It pipes shimctl on a data node into raftwitness join, as an operator does.
func (c *Cluster) EnrollRemoteWitness(ctx context.Context, via string) error {
	c.mu.Lock()
	shimctl := c.binaries[Witness].Shimctl // the data node may run a release without these flags
	c.mu.Unlock()

	address := fmt.Sprintf("%s:%d", cmp.Or(c.plan.Hosts[Witness], c.host(Witness)), c.Ports(Witness).Raft)
	replace := exec.CommandContext(ctx, shimctl, "--socket", c.SocketPath(via),
		"witness", "replace", "--remote", "--raft", address, "--yes", "--out", "-")
	var enrollment, messages strings.Builder
	replace.Stdout, replace.Stderr = &enrollment, &messages
	if err := c.runOnHost(via, replace); err != nil {
		return fmt.Errorf("replace the witness: %w\n%s", err, &messages)
	}

	if err := c.KillNode(Witness); err != nil {
		return err
	}
	join := exec.CommandContext(ctx, c.binary(Witness), "join", "--config", c.configPath(Witness), "-")
	join.Stdin, join.Stdout, join.Stderr = strings.NewReader(enrollment.String()), &messages, &messages
	if err := c.runOnHost(Witness, join); err != nil {
		return fmt.Errorf("join the witness: %w\n%s", err, &messages)
	}
	return c.Start(ctx, Witness)
}

// runOnHost runs a command to completion, with the node's network and mounts.
func (c *Cluster) runOnHost(node string, cmd *exec.Cmd) error {
	child, err := program.Start(cmd, func() error { return c.enterService(node) })
	if err != nil {
		return err
	}

	<-child.Done
	if !cmd.ProcessState.Success() {
		return &exec.ExitError{ProcessState: cmd.ProcessState}
	}
	return nil
}
