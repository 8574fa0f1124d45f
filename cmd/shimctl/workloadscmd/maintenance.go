package workloadscmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/console"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/process/service"
	"kineshim/proto"
	"kineshim/restarts/machine"
)

// defaultDrainWait is how long maintenance start waits for the pods to move.
const defaultDrainWait = 5 * time.Minute

// NewMaintenance returns the command maintenance, with further subcommands.
func NewMaintenance(a *command.App, more ...*cobra.Command) *cobra.Command {
	var wait time.Duration
	var atShutdown, ignoreVolumes bool
	start := &cobra.Command{
		Use:   "start",
		Short: "prepare this server for being switched off",
		Long: `start makes the other server the primary, cordons this one, and moves all pods that aren't pinned. It
respects PodDisruptionBudgets, and keeps one replica serving where there are several. It returns when
this server can be switched off. The cordon lasts, across reboots, until shimctl maintenance end, or
until the other server is lost. It is refused while a Longhorn volume is being rebuilt from this server.

It names the applications that will stop with this server. To keep those with local volumes running,
run shimctl volumes move on the other server before you switch this one off.`,
		Example: `  sudo shimctl maintenance start && sudo poweroff`,
		Args:    command.NoArgs,
		RunE: command.Run(func(ctx context.Context, _ []string) error {
			if atShutdown {
				return drainAtShutdown(ctx, a)
			}
			return startMaintenance(ctx, a, wait, ignoreVolumes)
		}),
	}
	start.Flags().DurationVar(&wait, "wait", defaultDrainWait, "timeout for the pods to move")
	start.Flags().BoolVar(&ignoreVolumes, "ignore-volumes", false,
		"continue although this server has the only good copy of a Longhorn volume")
	start.Flags().BoolVar(&atShutdown, "at-shutdown", false,
		"for systemd: only if the machine is shutting down, and only until it is back")
	end := &cobra.Command{
		Use:     "end",
		Short:   "let this server take pods again",
		Long:    `end uncordons this server. Replicas that ask to be spread then move back to it, one at a time.`,
		Example: `  sudo shimctl maintenance end`,
		Args:    command.NoArgs,
		RunE: command.Run(func(ctx context.Context, _ []string) error {
			return withWorkloads(ctx, a, func(ctx context.Context, n *client.Node, c proto.WorkloadsControlClient) error {
				r, err := c.Uncordon(ctx, &proto.UncordonRequest{})
				if err == nil {
					fmt.Fprintln(a.Stdout, r.GetText())
				}
				return client.ExplainRefusal(n, err)
			})
		}),
	}
	return command.Group("maintenance", "restart both servers in turn, or take one out of service",
		append(more, start, end)...)
}

func startMaintenance(ctx context.Context, a *command.App, wait time.Duration, ignoreVolumes bool) error {
	n, c, err := openLocal(ctx, a)
	if err != nil {
		return err
	}
	defer n.Close()
	self := n.Status.GetNode()
	if err := drain(ctx, a, c, &proto.DrainRequest{Check: true, IgnoreVolumes: ignoreVolumes}); err != nil {
		return client.ExplainRefusal(n, err)
	}
	if n.Status.GetPrimary() == self {
		other := &proto.PromoteRequest{Node: n.Status.OtherData(self), Operator: client.Operator()}
		if err := n.Promote(ctx, a.Stdout, other, client.DefaultPromoteWait); err != nil {
			return err
		}
	}
	draining, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	const unfinished = "%s is cordoned, but can't be switched off yet. Run this command again, " +
		"or undo it with shimctl maintenance end"
	request := &proto.DrainRequest{IgnoreVolumes: ignoreVolumes}
	if err := drain(draining, a, c, request); status.Code(err) == codes.DeadlineExceeded {
		return fmt.Errorf("timeout after %v: "+unfinished, wait, self)
	} else if err != nil {
		return fmt.Errorf("%w\n"+unfinished, client.ExplainRefusal(n, err), self)
	}
	st, err := n.Control.Status(draining, &proto.StatusRequest{})
	if err != nil {
		return client.ExplainCallError(n.Address, err)
	}
	if why := machine.NeededBecause(st); why != "" {
		return exitcode.Errorf(exitcode.Unsafe, "the pods have moved, but don't switch %s off yet: %s. "+
			"See shimctl status, and run this command again", self, why)
	}
	fmt.Fprintf(a.Stdout, "%s can be switched off; its remaining pods stop with it. Afterwards: shimctl maintenance end\n",
		self)
	return nil
}

// drainAtShutdown never fails because pods can't move: the shutdown continues anyway.
func drainAtShutdown(ctx context.Context, a *command.App) error {
	if !service.MachineIsStopping(ctx) {
		return nil
	}
	n, c, err := openLocal(ctx, a)
	if err == nil {
		defer n.Close()
		if err := machine.CancelRebootAtPoweroff(ctx, a.Daemon(n)); err != nil {
			fmt.Fprintln(a.Stdout, "It is unknown whether the update window has begun a reboot:", err)
		}
		err = client.ExplainRefusal(n, drain(ctx, a, c, &proto.DrainRequest{Shutdown: true}))
	}
	if err != nil {
		fmt.Fprintln(a.Stdout, "The remaining pods stop with this server:", err)
	}
	return nil
}

// drain prints the progress, and returns the call's error.
func drain(ctx context.Context, a *command.App, c proto.WorkloadsControlClient, r *proto.DrainRequest) error {
	stream, err := c.Drain(ctx, r)
	report := console.WaitReport{Out: a.Stdout, Began: time.Now()}
	for err == nil {
		var p *proto.DrainProgress
		if p, err = stream.Recv(); p.GetText() != "" {
			report.Show(p.GetText(), time.Now())
		}
		for _, line := range p.GetStaying() {
			fmt.Fprintln(a.Stdout, line)
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
