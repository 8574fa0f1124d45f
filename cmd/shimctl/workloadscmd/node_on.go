package workloadscmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/proto"
)

// switchGrace allows for a cut that is in progress, and for three calls of a slow fence agent.
const switchGrace = 3 * time.Minute

// NewNodeOn returns the command node on.
func NewNodeOn(a *command.App) *cobra.Command {
	return &cobra.Command{
		Use:   "on NODE",
		Short: "switch a server on with its power switch",
		Long: `on withdraws any proof that NODE is off, stops any attempt to switch it off, and switches it on.
Run it on the other server. It doesn't wait for the boot.`,
		Example: `  sudo shimctl node on node1`,
		Args:    oneNode,
		RunE:    command.Run(func(ctx context.Context, args []string) error { return nodeOn(ctx, a, args[0]) }),
	}
}

func nodeOn(ctx context.Context, a *command.App, name string) error {
	n, c, err := openLocal(ctx, a)
	if err != nil {
		return err
	}
	defer n.Close()
	if err := checkServer(n, name); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, a.Timeout+switchGrace)
	defer cancel()
	r, err := c.SwitchOn(ctx, &proto.SwitchOnRequest{Node: name, Operator: client.Operator()})
	if err != nil {
		return client.ExplainRefusal(n, err)
	}
	state := "is switched on"
	if r.GetWasOn() {
		state = "already has power"
	}
	_, err = fmt.Fprintf(a.Stdout, "%s %s. To wait until it is back: sudo shimctl wait --for healthy\n", name, state)
	return err
}
