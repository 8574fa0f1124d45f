package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"kineshim/internal/cli/termsafe"
	"kineshim/proto"
)

const (
	// defaultWatch is the interval of --watch without a value.
	defaultWatch = "1s"
	// minWatch is the shortest interval. The nodes themselves exchange their state only every 100
	// ms.
	minWatch = 100 * time.Millisecond
)

func (a *app) statusCommand() *cobra.Command {
	var watch time.Duration
	format := asTable
	cmd := &cobra.Command{
		Use:   "status",
		Short: "show the nodes, and whether an automatic failover would succeed",
		Long: `status shows which node is the primary, whether automatic failover is armed (and if not, why and
what to do), and each node's role, health, WAL position, lag, timeline, leader lease and gate.

Exit codes: 0 available and armed, 3 available but not armed, 4 datastore unavailable,
1 no node is reachable.`,
		Example: `  shimctl status
  shimctl status --watch           refresh every second until Ctrl-C
  shimctl status --watch=5s
  shimctl status -o json | jq -r '.nodes[] | .name + " " + .health'
  shimctl status >/dev/null || echo "check the cluster"`,
		Args: func(_ *cobra.Command, args []string) error {
			switch {
			case len(args) > 0:
				return fmt.Errorf("status takes no argument %q (an interval is given as --watch=2s)", args[0])
			case watch != 0 && watch < minWatch:
				return fmt.Errorf("--watch=%v is shorter than %v", watch, minWatch)
			}
			return nil
		},
		RunE: command(func(ctx context.Context, _ []string) error {
			if watch > 0 {
				return a.watchStatus(ctx, watch, format)
			}
			return a.showStatus(ctx, format)
		}),
	}
	cmd.Flags().VarP(&format, "output", "o", "output format")
	cmd.Flags().DurationVarP(&watch, "watch", "w", 0, "update the output every second, or at the given interval")
	cmd.Flags().Lookup("watch").NoOptDefVal = defaultWatch
	return cmd
}

func (a *app) showStatus(ctx context.Context, format outputFormat) error {
	n, err := a.open(ctx)
	if err != nil {
		return err
	}
	defer n.close()
	text := renderStatus(n.status)
	if format == asJSON {
		if text, err = renderJSON(n.status); err != nil {
			return err
		}
	}
	if _, err := io.WriteString(a.stdout, text); err != nil {
		return fmt.Errorf("write: %w", err)
	}
	return statusExit(n.status)
}

// statusExit returns the error with the exit code; nil if the cluster is healthy.
func statusExit(st *proto.StatusResponse) error {
	switch {
	case !st.GetServing():
		return &exitError{code: exitNotServing}
	case !st.GetArmed():
		return &exitError{code: exitNotArmed}
	default:
		return nil
	}
}

// watchStatus prints the status repeatedly until ctx is canceled. The exit code is that of the last
// status.
func (a *app) watchStatus(ctx context.Context, every time.Duration, format outputFormat) error {
	s := &screen{out: a.stdout, redraw: termsafe.IsTerminal(a.stdout) && format == asTable, every: every}
	tick := time.NewTicker(every)
	defer tick.Stop()
	var n *node
	defer func() {
		if n != nil {
			n.close()
		}
	}()
	var last error
	for {
		st, err := a.poll(ctx, &n)
		if ctx.Err() != nil {
			return last
		}
		switch {
		case err != nil:
			last = &exitError{code: exitFailed}
			err = s.showError(err, format, a.stderr)
		case format == asJSON:
			last = statusExit(st)
			err = s.showJSON(st)
		default:
			last = statusExit(st)
			err = s.show(renderStatus(st))
		}
		if err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return last
		case <-tick.C:
		}
	}
}
