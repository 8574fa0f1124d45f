package workloadscmd

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/internal/cli/termsafe"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
	"kineshim/status/overview"
	"kineshim/status/overview/terminal"
)

// NewNodeOff returns the command node off.
func NewNodeOff(a *command.App) *cobra.Command {
	return &cobra.Command{
		Use:   "off NODE",
		Short: "confirm that a failed server is off, so that its exclusive pods move",
		Long: `off tells kineshim that NODE has no power. Its StatefulSets and the pods with ReadWriteOnce volumes then
start on the other server. If NODE is in fact running, they run twice, which can destroy their data.
So unplug it first. It can be switched on again at any time afterwards. Pods with a local volume
don't move until you run shimctl volumes restore.

Run it on the other server. It changes nothing until you type "NODE is off".`,
		Example: `  sudo shimctl node off node1
  echo node1 is off | sudo shimctl node off node1    from a script`,
		Args: oneNode,
		RunE: command.Run(func(ctx context.Context, args []string) error { return nodeOff(ctx, a, args[0]) }),
	}
}

func oneNode(cmd *cobra.Command, args []string) error {
	if len(args) != 1 {
		return fmt.Errorf("node %s takes one node name, got %d arguments", cmd.Name(), len(args))
	}
	return nil
}

func checkServer(n *client.Node, name string) error {
	if name == n.Status.WitnessName() {
		return exitcode.Errorf(exitcode.Usage, "%s is the witness: name a server", name)
	}
	return client.CheckDataNode(n.Status, name)
}

func nodeOff(ctx context.Context, a *command.App, name string) error {
	var waiting, warnings []string
	ask := func(check bool) error {
		return withWorkloads(ctx, a, func(ctx context.Context, n *client.Node, c proto.WorkloadsControlClient) error {
			if err := checkServer(n, name); err != nil {
				return err
			}
			r, err := c.ConfirmOff(ctx, &proto.ConfirmOffRequest{Node: name, Operator: client.Operator(), Check: check})
			waiting, warnings = r.GetWorkloads(), r.GetWarnings()
			return client.ExplainRefusal(n, err)
		})
	}
	if err := ask(true); err != nil {
		return err
	}
	if len(waiting) > 0 {
		fmt.Fprintf(a.Stdout, "These will start on another node:\n%s\n", render.Indent(strings.Join(waiting, "\n")))
	}
	for _, w := range warnings {
		fmt.Fprintf(a.Stdout, "Warning: %s.\n", w)
	}
	fmt.Fprintf(a.Stdout, "Make sure that %s has no power. If it is only cut off from the network, its pods run twice.\n",
		name)
	if err := a.Confirm(ctx, name+" is off"); err != nil {
		return err
	}
	if err := ask(false); err != nil {
		return err
	}
	fmt.Fprintf(a.Stdout, "The pods of %s that aren't pinned are moving. It takes pods again when it is back.\n", name)
	return showPinned(ctx, a)
}

// showPinned prints the plans of the applications that node off doesn't move.
func showPinned(ctx context.Context, a *command.App) error {
	n, err := a.Open(ctx)
	if err != nil {
		return fmt.Errorf("node off has succeeded, but the pinned applications can't be listed: %w", err)
	}
	defer n.Close()

	pinned := proto.ReportOf(n.Status.GetConditions()).Get(healthcode.PodsPinned, "")
	var t terminal.Text
	t.Columns, _ = termsafe.Size(a.Stdout)
	t.Plans(overview.Plans(health.Report{pinned}))
	_, err = io.WriteString(a.Stdout, t.String())
	return err
}
