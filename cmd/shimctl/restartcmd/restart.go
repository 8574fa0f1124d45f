// Package restartcmd has the commands shimctl maintenance restart and window.
package restartcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/rootjob"
	"kineshim/restarts"
	"kineshim/restarts/machine"
)

const (
	// defaultWait allows for a slow boot with a file system check.
	defaultWait = 30 * time.Minute
	minWait     = time.Minute
)

type options struct {
	k3s, reboot, dryRun, yes bool
	cancel, follow           bool
	wait                     time.Duration
}

func (o options) action() restarts.Action {
	switch {
	case o.reboot:
		return restarts.Reboot
	case o.k3s:
		return restarts.K3s
	}
	return restarts.Kineshim
}

// NewRestart returns the command maintenance restart.
func NewRestart(a *command.App) *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "restart",
		Short: "restart or reboot both servers, one after the other",
		Long: `restart restarts kineshim on the standby, and then on the primary. Run it on either server. Each waits
until the cluster is healthy, so they are never both down. It stops at the first problem, with an alarm.
With --reboot, the primary also waits until the standby's pods are ready again, if moving pods is enabled.

The servers do the work, and this command only shows it. It continues after Ctrl-C, a lost connection,
or this server's own reboot. shimctl status shows the result.

After the update window's reboot, --cancel also prevents the automatic recovery of that server's applications.

Exit codes: 0 both servers are back; 5 it can't begin now; 1 it has stopped, or was canceled.`,
		Example: `  sudo shimctl maintenance restart
  sudo shimctl maintenance restart --reboot --dry-run
  sudo shimctl maintenance restart --cancel`,
		Args: command.NoArgs,
		RunE: command.Run(func(ctx context.Context, _ []string) error { return o.run(ctx, a) }),
	}

	flags := cmd.Flags()
	flags.BoolVar(&o.k3s, "k3s", false, "restart k3s too; its pods keep running")
	flags.BoolVar(&o.reboot, "reboot", false, "reboot the servers")
	flags.BoolVar(&o.dryRun, "dry-run", false, "only show the plan, and the applications that it stops or waits for")
	flags.BoolVar(&o.yes, "yes", false, "don't ask for confirmation")
	flags.DurationVar(&o.wait, "wait", defaultWait, "timeout for a healthy cluster, before and after each turn")
	flags.BoolVar(&o.cancel, "cancel", false, "let no further server begin, and end the alarm of a run that has stopped")
	flags.BoolVar(&o.follow, "follow", false, "only show the progress or the result of the latest run")
	a.AddScheduled(cmd, "take this server's turn, and watch the update window",
		func() (rootjob.Job, error) { return newMachine(a).Job() })
	for _, ofNewRun := range []string{"k3s", "reboot", "dry-run", "wait"} {
		cmd.MarkFlagsMutuallyExclusive(ofNewRun, "cancel", "follow", "scheduled")
	}
	return cmd
}

func (o options) run(ctx context.Context, a *command.App) error {
	if o.wait < minWait {
		return exitcode.Errorf(exitcode.Usage, "--wait=%v must be at least %v", o.wait, minWait)
	}

	s, err := open(ctx, a)
	if err != nil {
		return err
	}
	defer s.Close()

	switch {
	case o.cancel:
		return s.cancel(ctx)
	case o.follow:
		return s.follow(ctx, "")
	}
	return s.request(ctx, o)
}

func (s *server) request(ctx context.Context, o options) error {
	if err := machine.RequireJob(ctx); err != nil {
		return err
	}

	newRequest := func() (restarts.Request, error) { return s.NewRequest(ctx, client.Operator(), o.action(), o.wait) }
	q, err := newRequest()
	if err != nil {
		return err
	}
	s.printPlan(ctx, q)

	if err := s.RequireReady(ctx, q, o.dryRun, s.app.Stdout); err != nil {
		return exitcode.Errorf(exitcode.Unsafe, "it can't begin now: %w", err)
	}
	if o.dryRun {
		fmt.Fprintln(s.app.Stdout, "It could begin now. Nothing has changed.")
		return nil
	}
	if !o.yes {
		if err := s.app.Confirm(ctx, "restart both"); err != nil {
			return err
		}
	}

	if q, err = newRequest(); err != nil { // a server may have returned during the wait or the question
		return err
	}
	switch err := s.Store().Submit(ctx, q); {
	case errors.Is(err, restarts.ErrInProgress):
		return &exitcode.Error{Code: exitcode.Unsafe, Err: err}
	case err != nil:
		return fmt.Errorf("%w\nIt may begin nevertheless. To find out: %s", err, restarts.FollowCommand)
	}

	fmt.Fprintf(s.app.Stdout, "It begins within about a minute, and continues if you are disconnected.\n"+
		"To watch it again, on either server: %s\n", restarts.FollowCommand)
	s.triggerJob(ctx)
	return s.follow(ctx, q.ID)
}

func (s *server) printPlan(ctx context.Context, q restarts.Request) {
	out := s.app.Stdout
	for i, t := range q.Turns {
		role := []string{"standby", "primary"}[i]
		fmt.Fprintf(out, "%d. %s, the %s: %s\n", i+1, t.Server, role, t.Action.Verb())
		for _, line := range s.Effects(ctx, q, i) {
			fmt.Fprintln(out, "   "+line)
		}
	}

	if q.Turns[0].Action != restarts.Reboot {
		fmt.Fprintln(out, "No application stops.")
	}
	fmt.Fprintln(out, "The primary switches over first, so clients of its address and databases must reconnect.")
}

func (s *server) cancel(ctx context.Context) error {
	q, err := s.Store().Cancel(ctx, client.Operator())
	if err != nil {
		return err
	}
	s.triggerJob(ctx)

	switch {
	case q.InProgress():
		fmt.Fprintf(s.app.Stdout, "Canceled: no further server begins. %s.\n", q.Progress())
		if q.Unattended {
			fmt.Fprintln(s.app.Stdout, "If it doesn't return from a reboot, its applications aren't recovered automatically.")
		}
	case q.Canceled != "":
		fmt.Fprintln(s.app.Stdout, "Canceled: no further server begins.")
	default:
		fmt.Fprintln(s.app.Stdout, "No rolling restart is in progress.")
	}
	return nil
}
