package databasecmd

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/config"
	"kineshim/proto"
)

func newAllow(a *command.App) *cobra.Command {
	r := new(proto.PermitDatabasesRequest)
	cmd := permitCommand(a, r, "allow")
	cmd.Use, cmd.Short = "allow [NAMESPACE...]", "let labeled Secrets in these namespaces ask for databases"
	cmd.Long = `allow lets anyone who can create a Secret in these namespaces get a database, with the label
kineshim/database: "true". Without arguments, it prints what is allowed.`
	cmd.Example = `  sudo shimctl database allow wiki shop`
	cmd.Flags().StringVar(&r.Listen, "listen", "",
		"serve all databases at `host:port` (default: the virtual addresses, 5432)")
	return cmd
}

func newDisallow(a *command.App) *cobra.Command {
	cmd := permitCommand(a, &proto.PermitDatabasesRequest{Withdraw: true}, "disallow")
	cmd.Use, cmd.Short = "disallow [NAMESPACE...]", "withdraw that permission; deletes nothing"
	cmd.Long = `disallow makes kineshim refuse the requests in these namespaces. Their databases keep serving, and
keep their owners. --all also resets the extensions and the limits.`
	cmd.Example = `  sudo shimctl database disallow shop`
	return cmd
}

func permitCommand(a *command.App, r *proto.PermitDatabasesRequest, verb string) *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Args: func(_ *cobra.Command, namespaces []string) error {
			if r.Withdraw && !all && len(namespaces)+len(r.Extensions) == 0 {
				return exitcode.Errorf(exitcode.Usage, "disallow needs a namespace, --extension or --all")
			}
			for _, name := range namespaces {
				if err := config.CheckNamespace(name); err != nil {
					return err
				}
			}
			return nil
		},
		RunE: withSession(a, func(ctx context.Context, s session, namespaces []string) error {
			r.Namespaces = namespaces
			if all {
				r.Namespaces = []string{config.AllNamespaces}
			}
			return s.permit(ctx, r)
		}),
	}
	cmd.Flags().BoolVar(&all, "all", false, verb+" all namespaces")
	cmd.Flags().StringSliceVar(&r.Extensions, "extension", nil,
		verb+" the extension with this `name`, which PostgreSQL doesn't mark as trusted")
	return cmd
}

func (s session) permit(ctx context.Context, r *proto.PermitDatabasesRequest) (err error) {
	ctx, cancel := s.withTimeout(ctx)
	defer cancel()
	var now *proto.DatabasePermission
	if len(r.Namespaces)+len(r.Extensions) == 0 && r.Listen == "" {
		now, err = s.api.Permission(ctx, &proto.DatabasePermissionRequest{})
	} else {
		now, err = s.api.Permit(ctx, r)
	}
	if err != nil {
		return err
	}
	s.note(now.Notes...)

	if len(now.Namespaces) == 0 {
		_, err = fmt.Fprintln(s.Stdout, "No namespace may ask for databases.")
		return err
	}
	namespaces := strings.Join(now.Namespaces, ", ")
	if slices.Contains(now.Namespaces, config.AllNamespaces) {
		namespaces = "all"
	}
	_, err = fmt.Fprintf(s.Stdout, `Secrets with the label kineshim/database: "true" may ask for databases.
  namespaces  %s
  extensions  %s
  limit       %d databases, and %d in each namespace
`, namespaces, strings.Join(append([]string{"those that PostgreSQL trusts"}, now.Extensions...), ", "),
		now.MaxDatabases, now.MaxPerNamespace)
	return err
}
