package backupcmd

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/cli/termsafe"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
	"kineshim/status/alarm"
	"kineshim/status/checks"
	"kineshim/status/overview"
	"kineshim/status/overview/terminal"
	"kineshim/status/statustext"
)

func newStatus(a *command.App) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "show whether the backup is current, and its problems", Args: command.NoArgs,
		Long: `status shows the part of shimctl status that is about backups. It doesn't read the destination, as
list and verify do. For JSON, use shimctl status -o json.

The exit code is 1 if no backup is set up or running, or if one of its checks fails.`,
		Example: `  sudo shimctl backup status`,
		RunE: command.Run(func(ctx context.Context, _ []string) error {
			n, err := a.Open(ctx)
			if err != nil {
				return err
			}
			defer n.Close()
			return showStatus(a.Stdout, n.Status)
		}),
	}
}

func showStatus(out io.Writer, st *proto.StatusResponse) error {
	report := checks.Report(st)
	ofBackup := report.Where(func(c health.Condition) bool {
		return alarm.Kind(healthcode.Lookup(c.Code).Alarm) == alarm.Backup
	})
	o := statustext.Overview(st, report)

	columns, _ := termsafe.Size(out)
	t := &terminal.Text{Columns: columns}
	for _, c := range slices.Concat(ofBackup.Problems(), ofBackup.Notices()) {
		t.Cause("", overview.Cause{Summary: c.Summary, Do: c.Remedy, Details: c.Details, Codes: []string{c.Key()}})
		t.WriteString("\n")
	}
	t.Lines("Backup: ", o.Backup.Text)
	t.Lines("", o.Details.Backup...)

	if _, err := io.WriteString(out, t.String()); err != nil {
		return fmt.Errorf("write: %w", err)
	}

	isRunning := st.GetBackup() != nil && report.Serving() && report.Worst() != health.Unavailable
	if !isRunning || o.Backup.State == overview.Warn {
		return &exitcode.Error{Code: exitcode.Failed}
	}
	return nil
}
