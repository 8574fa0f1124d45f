// Package volumescmd has the command shimctl volumes.
package volumescmd

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/internal/bytesize"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
	"kineshim/status/words"
	"kineshim/volumes/guard"
	"kineshim/volumes/local"
)

const offText = "Volumes aren't backed up. To include them: sudo shimctl backup setup --volumes"

// NewVolumes returns the command volumes.
func NewVolumes(a *command.App) *cobra.Command {
	cmd := newList(a)
	cmd.Use, cmd.Short = "volumes", "list, back up, move and restore the files in volumes"
	cmd.Long = `volumes lists each claim, its server, size and last backup, and what isn't covered. The size is that of
the last backup. Before the first one, only the volume's own server knows it. It also says where each
claim's kineshim/recover comes from, and lists the directories that restores and moves have left on this
server.`
	cmd.Example = "  sudo shimctl volumes"

	cmd.AddCommand(newList(a), newBackup(a), newBackups(a), newMove(a), newRestore(a), newRelease(a),
		newGuard(a), newCheck(a), newDisable(a), newThaw(a))
	return cmd
}

func newList(a *command.App) *cobra.Command {
	format := command.Table
	cmd := &cobra.Command{
		Use: "list", Short: "list the volumes, as shimctl volumes does", Args: command.NoArgs,
		Example: "  sudo shimctl volumes list",
		RunE: withSession(a, func(ctx context.Context, s *session, _ []string) error {
			return s.list(ctx, format == command.JSON)
		}),
	}
	cmd.Flags().VarP(&format, "output", "o", "output format")
	return cmd
}

func (s *session) list(ctx context.Context, asJSON bool) error {
	for _, warning := range s.Host.Warnings {
		s.Warn(warning)
	}

	rows, err := s.Rows(ctx)
	if err != nil {
		return err
	}
	on, err := s.Enabled(ctx)
	if err != nil {
		return err
	}
	leftovers, err := s.Leftovers(ctx)
	if err != nil {
		s.Warn(fmt.Errorf("can't list all directories that were set aside: %w", err))
	}

	if asJSON {
		return writeJSON(s.Stdout, map[string]any{"enabled": on, "volumes": rows, "setAside": leftovers})
	}
	if !on {
		fmt.Fprintln(s.Stdout, offText)
	}
	if err := writeRows(s.Stdout, rows, time.Now()); err != nil {
		return err
	}
	writeOptIns(s.Stdout, rows)
	s.writeLeftovers(leftovers)
	return nil
}

func writeJSON(out io.Writer, value any) error {
	encoder := json.NewEncoder(out)
	encoder.SetIndent("", "  ")
	return encoder.Encode(value)
}

// writeLeftovers lists this server's leftovers, and says whether the other server has reported any.
func (s *session) writeLeftovers(leftovers []guard.Leftover) {
	for _, l := range leftovers {
		content, remedy := words.Leftover(l.Server, l.Observed())
		fmt.Fprintf(s.Stdout, "\nSet aside: %s, in %q\n  %s\n", content, l.Path, remedy)
	}

	for _, c := range proto.ReportOf(s.Daemon.Status.GetConditions()) {
		if c.Code == healthcode.VolumeSetAside && c.Fails() && c.Subject != s.Daemon.Self() {
			fmt.Fprintf(s.Stdout, "\n%s To list them, run on %s: sudo shimctl volumes\n", c.Summary, c.Subject)
		}
	}
}

func writeRows(out io.Writer, rows []local.Row, now time.Time) error {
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
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", r.Ref(), render.OrDash(r.Server), size, age(r, now), note(r))
	}
	return w.Flush()
}

// writeOptIns says for each claim that has a kineshim/recover where that comes from, or why it doesn't count.
func writeOptIns(out io.Writer, rows []local.Row) {
	heading := "\nAutomatic recovery (sudo shimctl workloads has the forecast):\n"
	for _, r := range rows {
		if r.Recover == nil {
			continue
		}
		fmt.Fprint(out, heading)
		heading = ""

		if r.Recover.Reason != "" {
			fmt.Fprintf(out, "  %s: none, because it %s\n", r.Ref(), r.Recover.Reason)
			continue
		}
		var from []string
		for _, source := range r.Recover.From {
			from = append(from, source.String())
		}
		fmt.Fprintf(out, "  %s: may lose %s, from %s\n", r.Ref(), r.Recover.From[0].Value, strings.Join(from, " and "))
	}
}

func age(r local.Row, now time.Time) string {
	switch {
	case r.LastBackup.IsZero():
		return "never"
	case r.LastBackup.After(now):
		return r.LastBackup.Format(time.RFC3339)
	}
	return render.Millis(now.Sub(r.LastBackup).Milliseconds()) + " ago"
}

func note(r local.Row) string {
	switch {
	case r.Uncovered != "" && !r.LastBackup.IsZero():
		return "not covered: " + r.Uncovered + "; its old backups are kept"
	case r.Uncovered != "":
		return "not covered: " + r.Uncovered
	case r.Problem != "":
		return "failed: " + r.Problem
	case !r.UnusedAt.IsZero():
		return "had no files at the last attempt"
	}
	return render.OrDash(r.Warning)
}
