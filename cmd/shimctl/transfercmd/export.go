package transfercmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/kineshim/snapshot"
	"kineshim/kineshim/snapshot/transfer"
)

// ExportFormat is the value of export's flag --format, and of k3s leave's flag --to.
type ExportFormat string

// The formats.
const (
	ToSQLite ExportFormat = "sqlite"
	ToEtcd   ExportFormat = "etcd"
)

// String, Set and Type implement pflag.Value.
func (f *ExportFormat) String() string { return string(*f) }

func (f *ExportFormat) Set(s string) error {
	switch v := ExportFormat(s); v {
	case ToSQLite, ToEtcd:
		*f = v
		return nil
	}
	return fmt.Errorf("unknown format %q: sqlite or etcd", s)
}

func (f *ExportFormat) Type() string { return "sqlite|etcd" }

// NewExport returns the command export.
func NewExport(a *command.App) *cobra.Command {
	format := ToSQLite
	cmd := &cobra.Command{
		Use:   "export FILE",
		Short: "export all keys to a database for k3s or etcd without kineshim",
		Long: `export writes all Kubernetes data to FILE, for use in a cluster without kineshim:

  --format sqlite   state.db for a single k3s server
  --format etcd     an etcd snapshot, for k3s's embedded etcd or kubeadm; same as snapshot save

Stop k3s on all servers first: later writes are not included. FILE contains every Secret.
For the k3s on this server, shimctl k3s leave performs all steps. See docs/start/migrate.md.`,
		Example: `  sudo shimctl export /root/state.db
  sudo shimctl export --format etcd /root/etcd.snap`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 && args[0] == "-" && format != ToEtcd {
				return errors.New("export writes a SQLite database to a file, not to standard output: specify a file")
			}
			return command.OneFile(cmd, args)
		},
		RunE: command.Run(func(ctx context.Context, args []string) error {
			if format == ToEtcd {
				return saveSnapshot(ctx, a, args[0])
			}
			return exportSQLite(ctx, a, args[0])
		}),
	}
	cmd.Flags().Var(&format, "format", "format of FILE")
	return cmd
}

func exportSQLite(ctx context.Context, a *command.App, path string) error {
	if err := a.RequireLocal("an export contains all of the cluster's data"); err != nil {
		return err
	}
	// SQLite would apply a leftover WAL or journal to the new database.
	for _, suffix := range []string{"", "-wal", "-shm", "-journal"} {
		if _, err := os.Lstat(path + suffix); !errors.Is(err, os.ErrNotExist) {
			return exitcode.Errorf(exitcode.Usage,
				"%s%s already exists: choose another name, or move it and its companion files away",
				path, suffix)
		}
	}
	n, err := a.Open(ctx)
	if err != nil {
		return err
	}
	defer n.Close()
	began := time.Now()
	var content *snapshot.Content
	err = transfer.WriteWhole(ctx, path, func(f *os.File) (err error) {
		show := a.NewProgress("exporting")
		defer show.Clear()
		content, err = transfer.WriteSQLite(ctx, n.Conn, f, show.Keys)
		return err
	})
	if err != nil {
		return err
	}
	fmt.Fprintf(a.Stdout, "Written to %s in %s: %d keys at revision %d.\n%s",
		path, render.Millis(time.Since(began).Milliseconds()), content.Header.Keys, content.Header.Revision,
		renderOmitted(content.Omitted))
	return nil
}
