package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"kineshim/proto"
)

func (a *app) nodeOffCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "off NODE",
		Short: "confirm that a failed server is off, so that all its pods move",
		Long: `off tells kineshim that NODE has no power. Its StatefulSets and the pods with ReadWriteOnce volumes then
start on the other server. If NODE is in fact running, they run twice, which can destroy their data.
So unplug it first. It can be switched on again at any time afterwards.

Run it on the other server. It changes nothing until you type "NODE is off".`,
		Example: `  sudo shimctl node off node1
  echo node1 is off | sudo shimctl node off node1    from a script`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return fmt.Errorf("node off takes one node name, got %d arguments", len(args))
			}
			return nil
		},
		RunE: command(func(ctx context.Context, args []string) error { return a.nodeOff(ctx, args[0]) }),
	}
}

func (a *app) nodeOff(ctx context.Context, name string) error {
	var waiting, warnings []string
	ask := func(check bool) error {
		return a.withWorkloads(ctx, func(ctx context.Context, n *node, c proto.WorkloadsControlClient) error {
			if name == n.status.WitnessName() {
				return exitWith(exitUsage, "%s is the witness: kineshim moves only the pods of servers", name)
			}
			if err := checkDataNode(n.status, name); err != nil {
				return err
			}
			r, err := c.ConfirmOff(ctx, &proto.ConfirmOffRequest{Node: name, Operator: operator(), Check: check})
			waiting, warnings = r.GetWorkloads(), r.GetWarnings()
			return explainRefusal(n, err)
		})
	}
	if err := ask(true); err != nil {
		return err
	}
	if len(waiting) > 0 {
		fmt.Fprintf(a.stdout, "These will start on another node:\n%s\n", indent(strings.Join(waiting, "\n")))
	}
	for _, w := range warnings {
		fmt.Fprintf(a.stdout, "Warning: %s.\n", w)
	}
	fmt.Fprintf(a.stdout, "Make sure that %s has no power. If it is only cut off from the network, its pods run twice.\n",
		name)
	if err := a.confirm(ctx, name+" is off"); err != nil {
		return err
	}
	if err := ask(false); err != nil {
		return err
	}
	fmt.Fprintf(a.stdout, "The pods of %s are moving. It takes pods again when it is back.\n", name)
	return nil
}
