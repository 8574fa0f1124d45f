// Package failovercmd has the commands that control which data node serves, if any: promote, serve,
// pause, resume and shutdown.
package failovercmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/proto"
)

// NewPromote returns the command promote.
func NewPromote(a *command.App) *cobra.Command {
	var force bool
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "promote NODE",
		Short: "make NODE the primary: a switchover, or an emergency promotion with --force",
		Long: `promote makes NODE the primary.

Without --force it performs a switchover: the primary stops serving, and NODE receives the last
writes and takes over. No writes are lost, and clients see a short pause. If that can't be
guaranteed, the switchover is refused with the reason (exit code 5).

With --force, NODE takes over even if it may lack writes. Use it when the server that has them is
permanently lost. Run it on NODE itself, which must reach the witness to form a quorum. It first
shows what would be lost and which machine to power off, and changes nothing until you type "promote
NODE".`,
		Example: `  shimctl promote node2
  sudo shimctl promote node2 --force                         on node2, when node1 is lost
  echo promote node2 | sudo shimctl promote node2 --force    from a script`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 {
				return fmt.Errorf("promote takes one node name, got %d arguments", len(args))
			}
			return nil
		},
		RunE: command.Run(func(ctx context.Context, args []string) error {
			if force {
				return forcePromote(ctx, a, args[0], wait)
			}
			return switchover(ctx, a, args[0], wait)
		}),
	}
	cmd.Flags().BoolVar(&force, "force", false,
		"promote a server that may lack writes; shows the loss and asks for confirmation")
	cmd.Flags().DurationVar(&wait, "wait", client.DefaultPromoteWait, "timeout for NODE to start serving")
	return cmd
}

func switchover(ctx context.Context, a *command.App, target string, wait time.Duration) error {
	n, err := a.Open(ctx)
	if err != nil {
		return err
	}
	defer n.Close()
	if err := client.CheckDataNode(n.Status, target); err != nil {
		return err
	}
	return n.Promote(ctx, a.Stdout, &proto.PromoteRequest{Node: target, Operator: client.Operator()}, wait)
}
