package volumescmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"kineshim/backup/backupflags"
	"kineshim/backup/catalog"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/internal/bytesize"
	"kineshim/volumes"
	"kineshim/volumes/guard"
)

// claimState says what has become of a backup's claim.
type claimState string

const (
	claimCurrent   claimState = "current"
	claimExcluded  claimState = "excluded"
	claimRecreated claimState = "recreated"
	claimDeleted   claimState = "deleted"
	claimUnknown   claimState = "unknown"
)

var claimNotes = map[claimState]string{
	claimCurrent:   "-",
	claimExcluded:  "the claim is excluded now; its old backups are kept",
	claimRecreated: "of an earlier claim with this name",
	claimDeleted:   "the claim no longer exists",
	claimUnknown:   "the claim's state is unknown",
}

// backupRow is a backup in the list.
type backupRow struct {
	volumes.Claim
	ClaimState claimState `json:"claimState"`
	Time       time.Time  `json:"time"`
	Server     string     `json:"server"`
	Bytes      int64      `json:"bytes"`
	Files      int64      `json:"files"`
	Snapshot   string     `json:"snapshot"`
	Cluster    string     `json:"cluster"`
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
			stored, err := s.readBackups(ctx, &from)
			if err != nil {
				return err
			}
			defer stored.Close()

			rows, err := s.backupRows(ctx, stored.all, args)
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

// backupRows returns the backups of the claim in args, or of all. It works while k3s is stopped.
func (s *session) backupRows(ctx context.Context, stored []volumes.Backup, args []string) ([]backupRow, error) {
	all, unread := guard.Stored(ctx, s.kv)
	if unread != nil {
		s.warn(fmt.Errorf("can't check which claims still exist: %w", unread))
	}

	rows := []backupRow{}
	for _, b := range stored {
		r := backupRow{Claim: b.Claim, ClaimState: claimUnknown, Time: b.Time, Server: b.Server,
			Bytes: b.Bytes, Files: b.Files, Snapshot: b.ID, Cluster: b.Cluster}
		if unread == nil {
			r.ClaimState = stateOf(b.Claim, all)
		}
		if len(args) == 0 || b.Ref() == args[0] {
			rows = append(rows, r)
		}
	}
	slices.SortStableFunc(rows, func(a, b backupRow) int {
		return cmp.Or(cmp.Compare(a.Ref(), b.Ref()), a.Time.Compare(b.Time))
	})

	if len(rows) == 0 && len(args) > 0 && unread == nil {
		if _, err := volumes.Find(all, args[0]); err != nil {
			return nil, fmt.Errorf("there is no claim %q, and no backup of one: sudo shimctl volumes backups lists all", args[0])
		}
	}
	return rows, nil
}

func stateOf(c volumes.Claim, all []volumes.Volume) claimState {
	v, err := volumes.Find(all, c.Ref())
	switch {
	case err != nil:
		return claimDeleted
	case v.UID != c.UID:
		return claimRecreated
	case v.Excluded():
		return claimExcluded
	}
	return claimCurrent
}

func writeBackups(out io.Writer, rows []backupRow) error {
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
