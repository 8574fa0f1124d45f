package databasecmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/proto"
)

func newDrop(a *command.App) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "drop NAME", Short: "delete a database and its data; asks first", Args: oneName,
		Long: `drop removes the database from the cluster settings, which closes its connections, and deletes it on
both servers. Its user is deleted with its last database. Secrets and backups are kept.`,
		Example: `  sudo shimctl database drop shop`,
		RunE: withSession(a, func(ctx context.Context, s session, args []string) error {
			if !yes {
				if err := s.confirmDrop(ctx, args[0]); err != nil {
					return err
				}
			}
			ctx, cancel := s.withTimeout(ctx)
			defer cancel()
			r, err := s.api.Drop(ctx, &proto.DatabaseRequest{Name: args[0], Operator: client.Operator()})
			if err != nil {
				return err
			}
			s.note(r.Notes...)
			fmt.Fprintf(s.Stdout, "Dropped the database %s.\n", args[0])
			return nil
		}),
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation")
	return cmd
}

func (s session) confirmDrop(ctx context.Context, name string) error {
	all, err := s.list(ctx)
	if err != nil {
		return err
	}
	d := all.Find(name)
	if d == nil {
		return fmt.Errorf("there is no database %q: see shimctl database list", name)
	}
	if err := s.printTable(d); err != nil {
		return err
	}
	fmt.Fprintln(s.Stdout, "ALL DATA in this database will be deleted on both servers.")
	return s.Confirm(ctx, "drop "+name)
}
