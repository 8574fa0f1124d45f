// Package volumescmd has the command shimctl volumes.
package volumescmd

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/internal/bytesize"
	"kineshim/volumes"
	"kineshim/volumes/backups"
)

const offText = "Volumes aren't backed up. To include them: sudo shimctl backup setup --volumes"

// NewVolumes returns the command volumes.
func NewVolumes(a *command.App) *cobra.Command {
	format := command.Table
	cmd := &cobra.Command{
		Use: "volumes", Short: "list, back up and restore the files in volumes", Args: command.NoArgs,
		Long: `volumes lists each claim, its server, size and last backup, and what isn't covered. The size is that of
the last backup. Before the first one, only the volume's own server knows it.`,
		Example: "  sudo shimctl volumes",
		RunE: withSession(a, func(ctx context.Context, s *session, _ []string) error {
			rows, err := s.rows(ctx)
			if err != nil {
				return err
			}
			on, err := s.enabled(ctx)
			switch {
			case err != nil:
				return err
			case format == command.JSON:
				out := json.NewEncoder(a.Stdout)
				out.SetIndent("", "  ")
				return out.Encode(map[string]any{"enabled": on, "volumes": rows})
			case !on:
				fmt.Fprintln(a.Stdout, offText)
			}
			return writeRows(a.Stdout, rows, time.Now())
		}),
	}
	cmd.Flags().VarP(&format, "output", "o", "output format")
	cmd.AddCommand(newBackup(a), newRestore(a), newRelease(a), newGuard(a), newCheck(a), newDisable(a), newThaw())
	return cmd
}

// row is a volume in the list.
type row struct {
	volumes.Claim
	Server     string    `json:"server,omitempty"`
	Path       string    `json:"path,omitempty"`
	Bytes      *int64    `json:"bytes,omitempty"`
	LastBackup time.Time `json:"lastBackup,omitzero"`
	Uncovered  string    `json:"uncovered,omitempty"`
	volumes.Outcome
}

func (s *session) rows(ctx context.Context) ([]row, error) {
	all, err := volumes.List(ctx, s.kube)
	if err != nil {
		return nil, err
	}
	known, err := s.host.Known(ctx, s.kv, nil)
	rows := []row{}
	for _, v := range all {
		e := known[v.UID]
		r := row{Claim: v.Claim, Server: v.Server, Path: v.Path, Uncovered: v.Uncovered, Outcome: e.Outcome}
		if e.Last != nil {
			r.Bytes = &e.Last.Bytes
			r.LastBackup = e.Last.Time
		} else if s.server().Covers(v) == nil {
			size, err := backups.Measure(ctx, s.host, v.Path, time.Time{})
			if err == nil {
				r.Bytes = &size
			} else {
				r.Problem = cmp.Or(r.Problem, err.Error())
			}
		}
		rows = append(rows, r)
	}
	return rows, err
}

func writeRows(out io.Writer, rows []row, now time.Time) error {
	if len(rows) == 0 {
		_, err := fmt.Fprintln(out, "The cluster has no PersistentVolumeClaims.")
		return err
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "CLAIM\tSERVER\tSIZE\tLAST BACKUP\tNOTE")
	for _, r := range rows {
		size := "-"
		if r.Bytes != nil {
			size = bytesize.Format(*r.Bytes)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", r.Ref(), render.OrDash(r.Server), size, r.age(now), r.note())
	}
	return w.Flush()
}

func (r row) age(now time.Time) string {
	switch {
	case r.LastBackup.IsZero():
		return "never"
	case r.LastBackup.After(now):
		return r.LastBackup.Format(time.RFC3339)
	}
	return render.Millis(now.Sub(r.LastBackup).Milliseconds()) + " ago"
}

func (r row) note() string {
	switch {
	case r.Uncovered != "":
		return "not covered: " + r.Uncovered
	case r.Problem != "":
		return "failed: " + r.Problem
	case !r.UnusedAt.IsZero():
		return "had no files at the last attempt"
	}
	return render.OrDash(r.Warning)
}
