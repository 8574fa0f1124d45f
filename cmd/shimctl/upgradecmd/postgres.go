package upgradecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/proto"
)

// NewPostgres returns the command postgres.
func NewPostgres(a *command.App) *cobra.Command {
	var q proto.UpgradePostgresRequest
	upgrade := &cobra.Command{
		Use:   "upgrade --to MAJOR",
		Short: "move the cluster to another major version of PostgreSQL",
		Long: `upgrade copies all databases to another major version of PostgreSQL on the standby, while the
datastore stays available. When the copy has caught up and every row is identical, the standby takes
over with it: clients wait a few seconds, and no writes are lost. The former primary then becomes
the standby automatically.

Run it on the standby. Both servers must have the new version installed alongside the old one.
Nothing changes until the standby takes over, and Ctrl-C removes the copy. To roll back, upgrade to
the old version in the same way. With the current version, upgrade rebuilds all data and indexes.`,
		Example: `  sudo shimctl postgres upgrade --to 17 --check     only check whether it is possible
  sudo shimctl postgres upgrade --to 17
  sudo shimctl postgres upgrade --to 17 --solo      the other server gets the new version later`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 || q.To == 0 {
				return errors.New("specify the major version: --to 17")
			}
			return nil
		},
		RunE: command.Run(func(ctx context.Context, _ []string) error { return upgradePostgres(ctx, a, &q) }),
	}
	upgrade.Flags().Uint32Var(&q.To, "to", 0, "the new major `version` of PostgreSQL")
	upgrade.Flags().BoolVar(&q.Check, "check", false, "only check whether the upgrade is possible")
	upgrade.Flags().BoolVar(&q.Solo, "solo", false,
		"upgrade even if the primary lacks the new version; there is no standby until it is installed")
	upgrade.Flags().BoolVar(&q.AcceptBlockedUpdates, "accept-blocked-updates", false,
		"upgrade although tables without a primary key reject UPDATE and DELETE until it ends")
	return command.Group("postgres", "upgrade PostgreSQL", upgrade)
}

func upgradePostgres(ctx context.Context, a *command.App, q *proto.UpgradePostgresRequest) error {
	if err := a.RequireLocal("an upgrade copies all databases"); err != nil {
		return err
	}
	n, err := a.Connect(ctx, func(st *proto.StatusResponse) error {
		if st.GetPrimary() == st.GetNode() {
			return fmt.Errorf("this is %s, the primary: the standby is upgraded first; run shimctl there", st.GetNode())
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("the standby is not reachable\n%s\nnothing has changed", render.Indent(err.Error()))
	}
	defer n.Close()
	q.Operator = client.Operator()
	stream, err := n.Control.UpgradePostgres(ctx, q)
	if err != nil {
		return client.ExplainCallError(n.Address, err)
	}
	show := a.NewProgress("")
	defer show.Clear()
	for {
		m, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF):
			return errors.New("the node didn't report a result: see shimctl status and shimctl history")
		case status.Code(err) == codes.Aborted:
			return errors.New(status.Convert(err).Message())
		case ctx.Err() != nil:
			return errors.New("interrupted: the primary keeps its role, unless the standby was just taking over: " +
				"see shimctl status")
		case err != nil:
			return fmt.Errorf("%w\nsee shimctl status: the copy is removed, unless the standby has taken over with it",
				client.ExplainCallError(n.Address, err))
		case len(m.GetObstacles()) > 0:
			return exitcode.Errorf(exitcode.Unsafe, "not upgraded, and the primary keeps its role. The obstacles:\n%s",
				render.Indent(strings.Join(m.GetObstacles(), "\n")))
		case m.GetReason() != "":
			return exitcode.Errorf(exitcode.Unsafe, "not upgraded, and the primary keeps its role: %s", m.GetReason())
		case m.GetDone() && q.Check:
			show.Clear()
			fmt.Fprintf(a.Stdout, "The upgrade to PostgreSQL %d is possible.\n", q.To)
			return nil
		case m.GetDone():
			fmt.Fprintf(a.Stdout, "%s is the primary on PostgreSQL %d: epoch %d, clients waited for %s. "+
				"The other node becomes the standby automatically: see shimctl status\n",
				n.Status.GetNode(), q.To, m.GetEpoch(), render.Millis(m.GetPauseMs()))
			return nil
		}

		for _, note := range m.GetNotes() {
			show.Clear()
			fmt.Fprintf(a.Stderr, "Note: %s.\n", note)
		}
		show.Say(render.Step(m.GetProgress()))
	}
}
