package volumescmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"kineshim/backup/backupflags"
	"kineshim/backup/catalog"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/internal/bytesize"
	"kineshim/volumes/local"
)

var claimNotes = map[local.ClaimState]string{
	local.ClaimCurrent:   "-",
	local.ClaimExcluded:  "the claim is excluded now; its old backups are kept",
	local.ClaimRecreated: "of an earlier claim with this name",
	local.ClaimDeleted:   "the claim no longer exists",
	local.ClaimUnknown:   "the claim's state is unknown",
}

func newBackups(a *command.App) *cobra.Command {
	var from backupflags.Destination
	format := command.Table

	cmd := &cobra.Command{
		Use: "backups [NAMESPACE/CLAIM]", Short: "list the backups of one volume, or of all",
		Long: `backups lists the volumes' backups at the destination, including those of deleted and recreated
claims. To restore one, pass its time to shimctl volumes restore --at.`,
		Example: "  sudo shimctl volumes backups shop/data",
		Args: func(_ *cobra.Command, args []string) error {
			isClaim := len(args) == 1 && strings.Count(args[0], "/") == 1
			if len(args) > 0 && !isClaim {
				return errors.New("name one claim, as NAMESPACE/CLAIM, or none")
			}
			return nil
		},
		RunE: withNode(a, func(ctx context.Context, s *session, args []string) error {
			stored, err := s.OpenStored(ctx, &from)
			if err != nil {
				return err
			}
			defer stored.Close()

			rows, err := s.BackupRows(ctx, stored.All, args)
			if err != nil {
				return err
			}
			if format == command.JSON {
				return writeJSON(a.Stdout, map[string]any{"backups": rows})
			}
			return writeBackups(a.Stdout, rows)
		}),
	}

	cmd.Flags().VarP(&format, "output", "o", "output format")
	cmd.Flags().StringVar(&from.To, "from", "", "read this `destination` instead of the cluster's")
	from.Add(cmd.Flags())
	from.AddVersions(cmd.Flags())
	return cmd
}

func writeBackups(out io.Writer, rows []local.BackupRow) error {
	if len(rows) == 0 {
		_, err := fmt.Fprintln(out, "No backups were found. sudo shimctl volumes shows what is covered.")
		return err
	}

	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "CLAIM\tTIME\tSERVER\tSIZE\tSNAPSHOT\tNOTE")
	for _, r := range rows {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%.8s\t%s\n",
			r.Ref(), catalog.Format(r.Time), r.Server, bytesize.Format(r.Bytes), r.Snapshot, claimNotes[r.ClaimState])
	}
	fmt.Fprintln(w, "\nTo restore one: sudo shimctl volumes restore NAMESPACE/CLAIM --at 'TIME'")
	return w.Flush()
}
