package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/proto"
)

func (a *app) postgresCommand() *cobra.Command {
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
		RunE: command(func(ctx context.Context, _ []string) error { return a.upgradePostgres(ctx, &q) }),
	}
	upgrade.Flags().Uint32Var(&q.To, "to", 0, "the new major `version` of PostgreSQL")
	upgrade.Flags().BoolVar(&q.Check, "check", false, "only check whether the upgrade is possible")
	upgrade.Flags().BoolVar(&q.Solo, "solo", false,
		"upgrade even if the primary lacks the new version; there is no standby until it is installed")
	return group("postgres", "upgrade PostgreSQL", upgrade)
}

func (a *app) upgradePostgres(ctx context.Context, q *proto.UpgradePostgresRequest) error {
	if err := a.requireLocal("an upgrade copies all databases"); err != nil {
		return err
	}
	n, err := a.connect(ctx, func(st *proto.StatusResponse) error {
		if st.GetPrimary() == st.GetNode() {
			return fmt.Errorf("this is %s, the primary: the standby is upgraded first; run shimctl there", st.GetNode())
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("the standby is not reachable\n%s\nnothing has changed", indent(err.Error()))
	}
	defer n.close()
	q.Operator = operator()
	stream, err := n.control.UpgradePostgres(ctx, q)
	if err != nil {
		return explainCallError(n.socket, err)
	}
	show := a.newProgress("")
	defer show.end()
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
				explainCallError(n.socket, err))
		case m.GetReason() != "":
			return exitWith(exitUnsafe, "not upgraded, and the primary keeps its role: %s", m.GetReason())
		case m.GetDone() && q.Check:
			fmt.Fprintf(a.stdout, "The upgrade to PostgreSQL %d is possible.\n", q.To)
			return nil
		case m.GetDone():
			fmt.Fprintf(a.stdout, "%s is the primary on PostgreSQL %d: epoch %d, clients waited for %s. "+
				"The other node becomes the standby automatically: see shimctl status\n",
				n.status.GetNode(), q.To, m.GetEpoch(), showMillis(m.GetPauseMs()))
			return nil
		}
		show.say(renderStep(m.GetProgress()))
	}
}
