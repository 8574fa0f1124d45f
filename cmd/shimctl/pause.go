package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"kineshim/proto"
)

func (a *app) pauseCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "pause",
		Short: "pause automatic failover, for maintenance",
		Long: `pause disables automatic failover until you run shimctl resume. The primary keeps serving, but if it
fails, the standby does not take over. Replication and switchovers (shimctl promote NODE) still
work. The primary still needs its connections to the other members, so before network maintenance,
stop kineshim on the standby instead.`,
		Example: `  shimctl pause
  shimctl resume`,
		Args: noArgs,
		RunE: command(func(ctx context.Context, _ []string) error {
			if err := a.setPaused(ctx, true); err != nil {
				return err
			}
			fmt.Fprintln(a.stdout,
				"Automatic failover is paused: if the primary fails, the standby will not take over. To resume: shimctl resume")
			return nil
		}),
	}
}

func (a *app) resumeCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "resume",
		Short: "resume automatic failover",
		Long: `resume re-enables automatic failover after shimctl pause. Failover is armed as soon as both data
nodes are in sync and the witness is reachable.`,
		Example: `  shimctl resume && shimctl status`,
		Args:    noArgs,
		RunE: command(func(ctx context.Context, _ []string) error {
			if err := a.setPaused(ctx, false); err != nil {
				return err
			}
			fmt.Fprintln(a.stdout, "Automatic failover is no longer paused. To see whether it is armed: shimctl status")
			return nil
		}),
	}
}

func (a *app) setPaused(ctx context.Context, paused bool) error {
	return a.recordChange(ctx, func(ctx context.Context, c proto.ControlClient) error {
		_, err := c.SetPaused(ctx, &proto.SetPausedRequest{Paused: paused, Operator: operator()})
		return err
	})
}
