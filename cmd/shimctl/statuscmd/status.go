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
	"kineshim/status/checks"
)

const (
	// defaultWatch is the interval of --watch without a value.
	defaultWatch = "1s"
	// minWatch is the shortest interval. The nodes themselves exchange their state only every 100
	// ms.
	minWatch = 100 * time.Millisecond
)

// statusFlags select the output and the exit code.
type statusFlags struct {
	format      command.Format
	wide, check bool
}

// NewStatus returns the command status.
func NewStatus(a *command.App) *cobra.Command {
	var watch time.Duration
	f := statusFlags{format: command.Table}
	cmd := &cobra.Command{
		Use:   "status",
		Short: "show what is up, what to do, and whether it survives a failure",
		Long: `status shows whether everything is up, what to do if not, what happens if a machine fails, the
backup, the alarms, and a row for each machine. Lines are wrapped only on a terminal.

Exit codes: 0 available and armed, 3 available but not armed, 4 datastore unavailable,
1 no server is reachable. For monitoring, use --check, which also exits with 3 if applications are
down, something needs attention, or a check has no result.`,
		Example: `  shimctl status
  shimctl status --watch           refresh every second until Ctrl-C
  shimctl status --watch=5s --wide
  shimctl status -o json | jq -r '.nodes[] | .name + " " + .health'
  shimctl status --check >/dev/null || echo "check the cluster"`,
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
				return watchStatus(ctx, a, watch, f)
			}
			return showStatus(ctx, a, f)
		}),
	}
	cmd.Flags().BoolVar(&f.wide, "wide", false,
		"also show an outage's reasons and last resorts, and each server's WAL position, lag, timeline and gate")
	cmd.Flags().BoolVar(&f.check, "check", false, "fail unless the cluster is healthy")
	cmd.Flags().VarP(&f.format, "output", "o", "output format")
	cmd.Flags().DurationVarP(&watch, "watch", "w", 0, "update the output every second, or at the given interval")
	cmd.Flags().Lookup("watch").NoOptDefVal = defaultWatch
	cmd.AddCommand(newUsage(a))
	cmd.Annotations = map[string]string{command.ExplainsArguments: "true"}
	return cmd
}

func showStatus(ctx context.Context, a *command.App, f statusFlags) error {
	n, err := a.Open(ctx)
	if err != nil {
		return err
	}
	defer n.Close()
	text := f.text(n.Status, a.Stdout)
	if f.format == command.JSON {
		if text, err = render.JSON(n.Status); err != nil {
			return err
		}
	}
	if _, err := io.WriteString(a.Stdout, text); err != nil {
		return fmt.Errorf("write: %w", err)
	}
	return f.exit(n.Status)
}

func (f statusFlags) text(st *proto.StatusResponse, out io.Writer) string {
	columns, _ := termsafe.Size(out)
	return renderStatus(st, columns, f.wide)
}

// exit returns the error with the exit code; nil for 0.
func (f statusFlags) exit(st *proto.StatusResponse) error {
	switch {
	case !st.GetServing():
		return &exitcode.Error{Code: exitcode.NotServing}
	case !st.GetArmed(), f.check && !checks.Report(st).Healthy():
		return &exitcode.Error{Code: exitcode.NotArmed}
	default:
		return nil
	}
}

// watchStatus prints the status repeatedly until ctx is canceled. The exit code is that of the last
// status.
func watchStatus(ctx context.Context, a *command.App, every time.Duration, f statusFlags) error {
	s := &screen{out: a.Stdout, redraw: termsafe.IsTerminal(a.Stdout) && f.format == command.Table, every: every}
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
			err = s.showError(err, f.format, a.Stderr)
		case f.format == command.JSON:
			last = f.exit(st)
			err = s.showJSON(st)
		default:
			last = f.exit(st)
			err = s.show(f.text(st, a.Stdout))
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
