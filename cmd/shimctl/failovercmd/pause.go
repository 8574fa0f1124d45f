package failovercmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/proto"
)

// NewPause returns the command pause.
func NewPause(a *command.App) *cobra.Command {
	return &cobra.Command{
		Use:   "pause",
		Short: "pause automatic failover, for maintenance",
		Long: `pause disables automatic failover until you run shimctl resume. The primary keeps serving, but if it
fails, the standby does not take over. Replication and switchovers (shimctl promote NODE) still
work. The primary still needs its connections to the other members, so before network maintenance,
stop kineshim on the standby instead.`,
		Example: `  shimctl pause
  shimctl resume`,
		Args: command.NoArgs,
		RunE: command.Run(func(ctx context.Context, _ []string) error {
			if err := setPaused(ctx, a, true); err != nil {
				return err
			}
			fmt.Fprintln(a.Stdout,
				"Automatic failover is paused: if the primary fails, the standby will not take over. To resume: shimctl resume")
			return nil
		}),
	}
}

// NewResume returns the command resume.
func NewResume(a *command.App) *cobra.Command {
	return &cobra.Command{
		Use:   "resume",
		Short: "resume automatic failover",
		Long: `resume re-enables automatic failover after shimctl pause. Failover is armed as soon as both data
servers are in sync and the witness is reachable.`,
		Example: `  shimctl resume && shimctl status`,
		Args:    command.NoArgs,
		RunE: command.Run(func(ctx context.Context, _ []string) error {
			if err := setPaused(ctx, a, false); err != nil {
				return err
			}
			fmt.Fprintln(a.Stdout, "Automatic failover is no longer paused. To see whether it is armed: shimctl status")
			return nil
		}),
	}
}

func setPaused(ctx context.Context, a *command.App, paused bool) error {
	return a.RecordChange(ctx, func(ctx context.Context, c proto.ControlClient) error {
		_, err := c.SetPaused(ctx, &proto.SetPausedRequest{Paused: paused, Operator: client.Operator()})
		return err
	})
}
