package upgradecmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/proto"
)

// finishPhrase must be typed to confirm.
const finishPhrase = "finish upgrade"

// NewUpgradeFinish returns the command upgrade-finish.
func NewUpgradeFinish(a *command.App) *cobra.Command {
	return &cobra.Command{
		Use:   "upgrade-finish",
		Short: "finish an upgrade, after which the old version no longer works",
		Long: `upgrade-finish raises the cluster record to the highest level that all three members support. Until
then, the cluster only uses features that the old version also supports, and any member can be
downgraded. Afterwards, a member that runs the old version can't participate until it is upgraded.

It changes nothing until you type "finish upgrade". It is refused unless all three members are
healthy and run the new version.`,
		Example: `  shimctl upgrade-check && shimctl upgrade-finish
  echo finish upgrade | shimctl upgrade-finish    from a script`,
		Args: command.NoArgs,
		RunE: command.Run(func(ctx context.Context, _ []string) error { return finish(ctx, a) }),
	}
}

func finish(ctx context.Context, a *command.App) error {
	n, err := a.Open(ctx)
	if err != nil {
		return err
	}
	defer n.Close()
	level, to := n.Status.GetLevel(), uint32(0)
	for _, m := range n.Status.GetNodes() {
		to = max(to, m.GetLevel())
	}
	for _, m := range n.Status.GetNodes() {
		if m.GetLevel() == 0 || m.GetLevel() < to {
			return exitcode.Errorf(exitcode.Unsafe,
				"the upgrade is not finished, and nothing has changed: %s runs an older version, "+
					"or hasn't reported one; see shimctl upgrade-check", m.GetName())
		}
	}
	if level >= to {
		fmt.Fprintf(a.Stdout, "The upgrade is already finished: the cluster record is at level %d.\n", level)
		return nil
	}
	fmt.Fprintf(a.Stdout,
		"The cluster record will be raised from level %d to %d. AFTER THIS, MEMBERS CAN'T BE DOWNGRADED: one with a\n"+
			"version that doesn't support level %d can't participate in the cluster until it is upgraded again.\n\n",
		level, to, to)
	if err := a.Confirm(ctx, finishPhrase); err != nil {
		return err
	}
	for next := level + 1; next <= to; next++ {
		if err := raiseLevel(ctx, a, n, next); err != nil {
			return err
		}
	}
	fmt.Fprintf(a.Stdout, "The upgrade is finished: the cluster record is at level %d.\n", to)
	return nil
}

func raiseLevel(ctx context.Context, a *command.App, n *client.Node, level uint32) error {
	ask, cancel := context.WithTimeout(ctx, a.Timeout+client.RecordGrace)
	defer cancel()
	r, err := n.Control.RaiseLevel(ask, &proto.RaiseLevelRequest{Level: level, Operator: client.Operator()})
	switch {
	case err != nil:
		return client.ExplainCallError(n.Address, err)
	case !r.GetDone():
		return exitcode.Errorf(exitcode.Unsafe, "the level was not raised to %d: %s", level, r.GetReason())
	}
	return nil
}
