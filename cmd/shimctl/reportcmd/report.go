// Package reportcmd has the command shimctl report.
package reportcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/doctor/bugreport"
	"kineshim/internal/config"
	"kineshim/internal/process/service"
)

// NewReport returns the command report.
func NewReport(a *command.App) *cobra.Command {
	configPath := config.DefaultNodeFile
	cmd := &cobra.Command{
		Use: "report [FILE]", Short: "write an archive for a bug report, without secrets", Args: cobra.MaximumNArgs(1),
		Long: `report collects this server's versions, status, history, doctor's findings, settings, recent logs, crash
traces, and goroutine and heap profiles in a .tar.gz file. It also works while kineshim is down, and
uploads nothing.

It leaves out passwords, keys, tokens, stored values, and the arguments and output of your own
scripts. It includes addresses, and the names of machines, users, applications and files.`,
		Example:     "  sudo shimctl report",
		Annotations: map[string]string{command.OnlyHere: ""},
		RunE: command.Run(func(ctx context.Context, args []string) error {
			m, err := bugreport.ReadMachine(configPath, client.DefaultSocket)
			if err != nil {
				return service.ExplainRoot(err, "shimctl report")
			}
			path := m.ReportName + ".tar.gz"
			if len(args) > 0 {
				path = args[0]
			}
			return save(ctx, a, m, path)
		}),
	}
	cmd.Flags().StringVar(&configPath, "config", configPath, "`path` of the server's configuration file")
	return cmd
}

func save(ctx context.Context, a *command.App, m *bugreport.Machine, path string) error {
	out, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("%w: name a new file in a directory that you can write to", err)
	}
	err = m.WriteArchive(ctx, out, a.Stdout)
	giveToSudoUser(out)
	if err := errors.Join(err, ctx.Err(), out.Close()); err != nil {
		return errors.Join(fmt.Errorf("write the report: %w", err), os.Remove(path))
	}
	fmt.Fprintf(a.Stdout, "Wrote %s.\nIt contains names and addresses, so read it before you publish it.\n"+
		"Run this on the other server too.\n", path)
	return nil
}

// giveToSudoUser lets the operator copy the file from the server.
func giveToSudoUser(f *os.File) {
	if uid, err := strconv.Atoi(os.Getenv("SUDO_UID")); err == nil {
		_ = f.Chown(uid, -1) // some file systems have no owners
	}
}
