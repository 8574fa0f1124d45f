package statuscmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/console"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/internal/cli/termsafe"
	"kineshim/internal/health"
	"kineshim/internal/timers"
	"kineshim/proto"
	"kineshim/status/checks"
	"kineshim/status/overview/terminal"
	"kineshim/status/statustext"
)

const (
	// defaultWaitTimeout allows for a reboot, or for cloning a few gigabytes.
	defaultWaitTimeout = 5 * time.Minute
	// waitPollEvery is how often the nodes themselves exchange their state.
	waitPollEvery = 100 * time.Millisecond
)

// NewWait returns the command wait.
func NewWait(a *command.App) *cobra.Command {
	var (
		until   = condition{kind: untilArmed}
		timeout time.Duration
		quiet   bool
	)
	cmd := &cobra.Command{
		Use:   "wait",
		Short: "wait until failover is armed, or for another condition",
		Long: `wait returns as soon as automatic failover is armed: the datastore survives the loss of any member.
It then prints open problems to standard error.
With --for, it waits until the datastore is available, until a given server is the primary, or
until the cluster is healthy: armed, with every check observed to be OK and no warning.
Before a reboot, use --for healthy, which includes pods, and --ignore-restart-needed.
It also waits while kineshim is starting, and prints what it is waiting for to standard error.

Only responses from after the start of the command count, so it is safe to run immediately after
systemctl restart on any member. After a reboot command, first wait until that machine is down.

Exit codes: 0 the condition holds. After the timeout: 3 the datastore is available, 4 it is
unavailable, 1 no server is reachable. Other errors, such as an unknown server, exit with 1 at once.`,
		Example: `  systemctl restart kineshim && shimctl wait
  shimctl wait --for available --timeout 30s
  shimctl wait --for healthy
  shimctl wait --for primary=node2`,
		Args: func(_ *cobra.Command, args []string) error {
			switch {
			case len(args) > 0:
				return fmt.Errorf("wait takes no argument %q: use --for with %s", args[0], conditionNames)
			case timeout < 0:
				return fmt.Errorf("--timeout=%v must not be negative", timeout)
			}
			return nil
		},
		RunE: command.Run(func(ctx context.Context, _ []string) error {
			progress := a.Stderr
			if quiet {
				progress = io.Discard
			}
			st, err := waitUntil(ctx, a, until, timeout, progress)
			if err != nil || quiet {
				return err
			}
			_, err = fmt.Fprintln(a.Stdout, until.reached(st))
			return err
		}),
	}
	cmd.Flags().Var(&until, "for", "the `condition` to wait for: "+conditionNames)
	cmd.Flags().BoolVar(&until.ignoreRestarts, "ignore-restart-needed", false,
		"with --for healthy, accept that PostgreSQL needs a restart, which a reboot resolves, "+
			"or that a crashing part is left out")
	cmd.Flags().BoolVar(&until.ignoreMaintenance, "ignore-maintenance", false,
		"with --for healthy, accept that this server is in maintenance")
	// It replaces the global flag, because this is what users of kubectl wait expect.
	cmd.Flags().DurationVar(&timeout, "timeout", defaultWaitTimeout, "how long to wait; 0 means no limit")
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "print only errors")
	return cmd
}

// RequireHealthy is a brief shimctl wait --for healthy, without the conditions that ignore selects.
// The error says only what is wrong.
func RequireHealthy(ctx context.Context, a *command.App, ignore func(health.Condition) bool) error {
	_, err := waitUntil(ctx, a, condition{kind: untilHealthy, ignore: ignore}, armedFor, io.Discard)
	if timeout, ok := errors.AsType[waitTimeoutError](err); ok {
		return errors.New(timeout.why)
	}
	return err
}

type waitTimeoutError struct {
	after      time.Duration
	until, why string
}

func (e waitTimeoutError) Error() string {
	return fmt.Sprintf("timeout after %v waiting until %s\n%s", e.after, e.until, render.Indent(e.why))
}

// waitUntil polls the nodes until the condition holds, and writes the reasons for waiting to
// progress. A timeout of 0 means no limit. It returns the last status.
func waitUntil(
	ctx context.Context, a *command.App, until condition, timeout time.Duration, progress io.Writer,
) (*proto.StatusResponse, error) {
	var n *client.Node
	defer func() {
		if n != nil {
			n.Close()
		}
	}()
	began := time.Now()
	watch := conditionWatch{until: until}
	report := console.WaitReport{Out: progress, Began: began}
	for {
		asked := time.Now()
		st, err := a.Poll(ctx, &n)
		if ctx.Err() != nil {
			return nil, errors.New("interrupted")
		}
		why, code := "", exitcode.Failed
		switch {
		case err == nil:
			if err := until.check(st); err != nil {
				return nil, err
			}
			if why = watch.observe(st, asked, time.Now()); why == "" {
				printProblems(progress, st)
				return st, nil
			}
			if code = exitcode.NotArmed; !st.GetServing() {
				code = exitcode.NotServing
			}
		case client.IsRefusal(err):
			return nil, err
		default:
			watch.reset()
			why = err.Error()
		}
		// A condition that is being confirmed may take a little longer, so that short timeouts work.
		if timeout > 0 && time.Since(began) >= timeout+watch.grace() {
			return nil, &exitcode.Error{Code: code, Err: waitTimeoutError{timeout, until.describe(), why}}
		}
		report.Show(why, time.Now())
		timers.Sleep(ctx, waitPollEvery)
	}
}

// printProblems shows what is wrong although the condition holds.
func printProblems(out io.Writer, st *proto.StatusResponse) {
	report := checks.Report(st)
	if len(report.Problems()) == 0 {
		return
	}
	o := statustext.Overview(st, report)
	var t terminal.Text
	t.Columns, _ = termsafe.Size(out)
	if report.Worst().IsOutage() {
		t.Lines("warning: ", o.Headline)
	}
	for _, c := range o.Causes {
		t.Cause("warning: ", c)
	}
	fmt.Fprint(out, t.String())
}
