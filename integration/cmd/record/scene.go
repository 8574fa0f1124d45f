package main

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"kineshim/testkit/wait"
)

const (
	// keyPrefix is the only text with a slash that the recording may show.
	keyPrefix = "/demo/"
	// killDelay is a little less than kv's pause, so that the next write waits for the whole failover.
	killDelay = 270 * time.Millisecond

	showMachines = "shimctl status | grep -A3 ^MACHINE"
)

// A scene has the terminals of devcluster, of a client that writes, and of an operator.
type scene struct {
	dir string
	env []string

	cluster, client, operator terminal
}

func (s *scene) play(ctx context.Context) error {
	// These are the lines that docs/start/try.md tells a user to copy from.
	endpoint, err := s.cluster.await(ctx, `^ +node2 +(https://\S+)$`)
	if err != nil {
		return err
	}
	pids, err := s.cluster.await(ctx, `to kill the primary.* kill -9 ([0-9 ]+)$`)
	if err != nil {
		return err
	}
	s.env = append(s.env, "node2="+endpoint, "node1_pids="+pids, "KINESHIM_SOCKET=run/b/control.sock")

	if err := s.expect(ctx, showMachines, `node1 +primary +serving`); err != nil {
		return err
	}

	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return s.enter(ctx, &s.client, "kv --endpoint $node2 fill "+keyPrefix+" 20") })
	group.Go(func() error { return s.operate(ctx) })
	return group.Wait()
}

// operate kills the primary, and shows the consequences.
func (s *scene) operate(ctx context.Context) error {
	if _, err := s.client.await(ctx, `key +7 `); err != nil {
		return err
	}
	wait.For(ctx, killDelay)
	if err := s.enter(ctx, &s.operator, "kill -9 $node1_pids   # the primary, with its PostgreSQL"); err != nil {
		return err
	}

	if _, err := s.client.await(ctx, `key +11 `); err != nil {
		return err
	}
	if err := s.expect(ctx, showMachines, `node2 +primary +serving`); err != nil {
		return err
	}

	if _, err := s.client.await(ctx, `key +20 `); err != nil {
		return err
	}
	if err := s.expect(ctx, "kv --endpoint $node2 list "+keyPrefix+" | wc -l   # no key is lost", `^20$`); err != nil {
		return err
	}

	if _, err := s.cluster.await(ctx, `node2 is the primary, node1 is in sync`); err != nil {
		return err
	}
	return s.expect(ctx, "shimctl status | head -1   # node1 has restarted", `failover is armed`)
}

// expect enters a command as the operator. It fails unless a line of the output matches, so that a
// recording never contradicts its comments.
func (s *scene) expect(ctx context.Context, command, pattern string) error {
	if err := s.enter(ctx, &s.operator, command); err != nil {
		return err
	}
	if _, found := s.operator.find(pattern); !found {
		return fmt.Errorf("%s: no line matches %q", command, pattern)
	}
	return nil
}

// enter runs a command exactly as the terminal shows it. Standard error is only used to explain a
// failure: kill complains about PostgreSQL's processes that have already exited by themselves.
func (s *scene) enter(ctx context.Context, t *terminal, command string) error {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, "bash", "-c", command)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = s.dir, s.env, t, &stderr

	fmt.Fprintln(t, prompt+command)
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w: %s", command, err, &stderr)
	}
	return nil
}
