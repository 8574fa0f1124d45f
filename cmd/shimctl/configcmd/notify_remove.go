package configcmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/proto"
)

func newNotifyRemove(a *command.App) *cobra.Command {
	return &cobra.Command{
		Use: "remove CHANNEL", Short: "remove an alarm channel from all members",
		Long: `remove removes a channel from the cluster settings, and keeps the others. CHANNEL is a name from
shimctl notify list, or a service that only one channel has. shimctl config undo brings it back.

After the last channel, the cluster settings still override the alarms in the members' configuration
files. To return to those, run shimctl config unset alarms.`,
		Example: `  sudo shimctl notify remove ntfy
  sudo shimctl notify remove slack-3f2a
  sudo shimctl notify remove me@example.org`,
		Args: func(_ *cobra.Command, args []string) error {
			// An unexpected argument may be a secret, so the error doesn't repeat it.
			if len(args) != 1 {
				return errors.New("remove takes one channel's name or service: see shimctl notify list")
			}
			return nil
		},
		RunE: withSettings(a, removeChannel),
	}
}

func removeChannel(ctx context.Context, a *command.App, n *client.Node, args []string) error {
	removing, cancel := context.WithTimeout(ctx, max(a.Timeout, configTimeout))
	defer cancel()
	r, err := proto.NewSettingsControlClient(n.Conn).RemoveChannel(removing,
		&proto.RemoveChannelRequest{Channel: args[0]})
	if err != nil {
		return client.ExplainCallError(n.Address, err)
	}
	if err := printOutcome(a.Stdout, r); err != nil {
		return err
	}
	fmt.Fprintln(a.Stdout, "The channel is removed. To bring it back: shimctl config undo")

	left, _, err := clusterChannels(ctx, a, n)
	if err != nil {
		return fmt.Errorf("list the remaining channels: %w", err)
	}
	if len(left) == 0 {
		fmt.Fprintln(a.Stdout, noClusterChannels)
	}
	return nil
}
