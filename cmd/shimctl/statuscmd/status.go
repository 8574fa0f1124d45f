// Package statuscmd has the commands that show the cluster's state: status, wait and history.
package statuscmd

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/render"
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

// NewStatus returns the command status.
func NewStatus(a *command.App) *cobra.Command {
	var watch time.Duration
	format := command.Table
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
		RunE: command.Run(func(ctx context.Context, _ []string) error {
			if watch > 0 {
				return watchStatus(ctx, a, watch, format)
			}
			return showStatus(ctx, a, format)
		}),
	}
	cmd.Flags().VarP(&format, "output", "o", "output format")
	cmd.Flags().DurationVarP(&watch, "watch", "w", 0, "update the output every second, or at the given interval")
	cmd.Flags().Lookup("watch").NoOptDefVal = defaultWatch
	return cmd
}

func showStatus(ctx context.Context, a *command.App, format command.Format) error {
	n, err := a.Open(ctx)
	if err != nil {
		return err
	}
	defer n.Close()
	text := renderStatus(n.Status)
	if format == command.JSON {
		if text, err = render.JSON(n.Status); err != nil {
			return err
		}
	}
	if _, err := io.WriteString(a.Stdout, text); err != nil {
		return fmt.Errorf("write: %w", err)
	}
	return statusExit(n.Status)
}

// statusExit returns the error with the exit code; nil if the cluster is healthy.
func statusExit(st *proto.StatusResponse) error {
	switch {
	case !st.GetServing():
		return &exitcode.Error{Code: exitcode.NotServing}
	case !st.GetArmed():
		return &exitcode.Error{Code: exitcode.NotArmed}
	default:
		return nil
	}
}

// watchStatus prints the status repeatedly until ctx is canceled. The exit code is that of the last
// status.
func watchStatus(ctx context.Context, a *command.App, every time.Duration, format command.Format) error {
	s := &screen{out: a.Stdout, redraw: termsafe.IsTerminal(a.Stdout) && format == command.Table, every: every}
	tick := time.NewTicker(every)
	defer tick.Stop()
	var n *client.Node
	defer func() {
		if n != nil {
			n.Close()
		}
	}()
	var last error
	for {
		st, err := a.Poll(ctx, &n)
		if ctx.Err() != nil {
			return last
		}
		switch {
		case err != nil:
			last = &exitcode.Error{Code: exitcode.Failed}
			err = s.showError(err, format, a.Stderr)
		case format == command.JSON:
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
