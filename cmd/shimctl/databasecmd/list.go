package databasecmd

import (
	"cmp"
	"context"
	"fmt"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/databases/appsecret"
	"kineshim/internal/bytesize"
	"kineshim/proto"
)

func newList(a *command.App) *cobra.Command {
	format := command.Table
	var kubeconfig string
	cmd := &cobra.Command{
		Use: "list", Short: "show each database's size, connections and last backup", Args: command.NoArgs,
		Long: `list includes databases that were removed from the settings, which create brings back, and the result
for each Secret that asks for a database.`,
		Example: `  sudo shimctl database list -o json`,
		RunE: withSession(a, func(ctx context.Context, s session, _ []string) error {
			all, err := s.list(ctx)
			if err != nil {
				return err
			}
			if all.Requests, err = s.requests(ctx, kubeconfig); err != nil {
				s.note("Warning: can't read all Secrets that ask for a database: " + err.Error())
			}
			if format == command.Table {
				defer appsecret.ReportOutdated(ctx, s.node.Conn, s.Stderr)
				defer s.printRequests(all, err == nil)
				return s.printTable(all.Databases...)
			}
			text, err := render.JSON(all)
			if err == nil {
				_, err = fmt.Fprint(s.Stdout, text)
			}
			return err
		}),
	}
	cmd.Flags().VarP(&format, "output", "o", "output format")
	addKubeconfig(cmd, &kubeconfig)
	return cmd
}

func (s session) list(ctx context.Context) (*proto.ListDatabasesResponse, error) {
	ctx, cancel := s.withTimeout(ctx)
	defer cancel()
	all, err := s.api.List(ctx, &proto.ListDatabasesRequest{})
	for _, dump := range s.node.Status.GetBackup().GetDumps() {
		if d := all.Find(dump.Name); d != nil {
			d.LastBackup = dump.CurrentAt
		}
	}
	return all, err
}

func (s session) printTable(all ...*proto.DatabaseInfo) error {
	if len(all) == 0 {
		_, err := fmt.Fprintln(s.Stdout, "There are no databases. To add one: shimctl database create NAME")
		return err
	}
	w := tabwriter.NewWriter(s.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "NAME\tUSER\tSIZE\tCONNECTIONS\tLAST BACKUP\tSTATE")
	for _, d := range all {
		state := "configured"
		if !d.Exists {
			state = "not created yet: see shimctl status"
		} else if !d.Configured {
			state = "removed from the settings"
		} else if d.Namespace != "" {
			state = "owned by the namespace " + d.Namespace
		}
		backup := cmp.Or(d.LastBackup, "none")
		if b := s.node.Status.GetBackup(); b != nil && (b.Unlisted || !d.Configured) {
			backup = "unknown"
		}
		if d.CopyOf != "" {
			backup, state = "never", "copy of "+d.CopyOf
			if !d.Exists {
				state += ", without data: restore it again, or drop it"
			}
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%d of %d\t%s\t%s\n",
			d.Name, d.User, bytesize.Format(d.SizeBytes), d.Connections, d.ConnectionLimit, backup, state)
	}
	return w.Flush()
}
