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
	var kubeconfig string
	cmd := &cobra.Command{
		Use: "drop NAME", Short: "delete a database and its data; asks first", Args: oneName,
		Long: `drop removes the database from the cluster settings, which closes its connections, and deletes it on
both servers. Its user is deleted with its last database. Secrets and backups are kept. It refuses while
a labeled Secret asks for the database.`,
		Example: `  sudo shimctl database drop shop`,
		RunE: withSession(a, func(ctx context.Context, s session, args []string) error {
			d, err := s.approveDrop(ctx, args[0], kubeconfig, yes)
			if err != nil {
				return err
			}
			ctx, cancel := s.withTimeout(ctx)
			defer cancel()
			r, err := s.api.Drop(ctx, &proto.DatabaseRequest{
				Name: d.Name, Operator: client.Operator(), CheckedNamespace: d.Namespace,
			})
			if err != nil {
				return err
			}
			s.note(r.Notes...)
			fmt.Fprintf(s.Stdout, "Dropped the database %s.\n", args[0])
			return nil
		}),
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation")
	addKubeconfig(cmd, &kubeconfig)
	return cmd
}

// approveDrop returns the database if nothing asks for it, and the operator has confirmed.
func (s session) approveDrop(ctx context.Context, name, kubeconfig string, yes bool) (*proto.DatabaseInfo, error) {
	all, err := s.list(ctx)
	if err != nil {
		return nil, err
	}
	d := all.Find(name)
	if d == nil {
		return nil, fmt.Errorf("there is no database %q: see shimctl database list", name)
	}
	if err := s.checkUnrequested(ctx, d, kubeconfig); err != nil || yes {
		return d, err
	}

	if err := s.printTable(d); err != nil {
		return nil, err
	}
	fmt.Fprintln(s.Stdout, "ALL DATA in this database will be deleted on both servers.")
	if err := s.Confirm(ctx, "drop "+name); err != nil {
		return nil, err
	}
	return d, s.checkUnrequested(ctx, d, kubeconfig) // the question may have waited for long
}
