package configcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/proto"
)

// notifyTestTimeout is how long to wait for the node to send its test alerts. The node has its own
// timeout.
const notifyTestTimeout = 40 * time.Second

// NewNotify returns the command notify.
func NewNotify(a *command.App) *cobra.Command {
	test := &cobra.Command{
		Use:   "test",
		Short: "send a test alert through each of this server's alarm channels",
		Long: `test makes the local kineshim send a test alert through every channel (mail, webhook, command) in
the alarms section of its configuration. It uses the settings that are in effect, and
runs as kineshim's user. It also sends a heartbeat if one is configured and the datastore is
available. A channel that passes is no longer listed as failing in shimctl status.

Run it on both servers. On the witness, run: sudo raftwitness notify-test`,
		Example: `  sudo shimctl notify test`,
		Args:    command.NoArgs,
		RunE:    command.Run(func(ctx context.Context, _ []string) error { return tryAlarms(ctx, a) }),
	}
	cmd := command.Group("notify", "add, list, remove and test alarm channels (alias: alarms)",
		newNotifyAdd(a), newNotifyList(a), newNotifyRemove(a), test)
	cmd.Aliases = []string{"alarms"}
	return cmd
}

func tryAlarms(ctx context.Context, a *command.App) error {
	if a.IsRemote() {
		return errors.New("alarms can only be tested on the data nodes themselves: run sudo shimctl notify test there")
	}
	n, err := a.Open(ctx)
	if err != nil {
		return err
	}
	defer n.Close()
	ask, cancel := context.WithTimeout(ctx, max(a.Timeout, notifyTestTimeout))
	defer cancel()
	r, err := proto.NewAlarmControlClient(n.Conn).Try(ask, &proto.TryAlarmsRequest{})
	if err != nil {
		return client.ExplainCallError(n.Address, err)
	}
	failed := 0
	for _, t := range r.GetTrials() {
		if t.GetError() != "" {
			failed++
			fmt.Fprintf(a.Stdout, "FAIL  %s: %s\n", t.GetTarget(), t.GetError())
			continue
		}
		fmt.Fprintf(a.Stdout, "ok    %s\n", t.GetTarget())
	}
	if failed > 0 {
		return fmt.Errorf("%d of %d messages were not accepted", failed, len(r.GetTrials()))
	}
	fmt.Fprintf(a.Stdout, "The message was accepted for delivery. If it doesn't arrive, check the receiving service.\n")
	return nil
}
