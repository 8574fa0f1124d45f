package backupcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"kineshim/backup/archive"
	"kineshim/backup/catalog"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/console"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/kineshim/snapshot/transfer"
)

func newExport(a *command.App) *cobra.Command {
	var s backupSource
	var database string
	cmd := &cobra.Command{
		Use: "export --database NAME FILE", Short: "write a database's dump to a file, for pg_restore", Args: command.OneFile,
		Long: `export writes a database's last dump before a moment to a file, decrypted, in pg_dump's custom
format. It changes nothing in the cluster.`,
		Example: `  sudo shimctl backup export --database shop shop.dump
  pg_restore --no-owner --dbname copy shop.dump`,
		RunE: command.Run(func(ctx context.Context, args []string) error {
			if database == "" {
				return exitcode.Errorf(exitcode.Usage, "export needs --database NAME: see shimctl backup list")
			}
			if fi, err := os.Stat(args[0]); args[0] == "-" || err == nil && !fi.Mode().IsRegular() {
				return exitcode.Errorf(exitcode.Usage, "%s is not a regular file: choose another file", args[0])
			}
			return exportDump(ctx, a, s, database, args[0])
		}),
	}
	s.addTo(cmd)
	s.moment.Add(cmd.Flags())
	cmd.Flags().StringVar(&database, "database", "", "the application database's `name`")
	return cmd
}

func exportDump(ctx context.Context, a *command.App, s backupSource, database, path string) error {
	b, err := openMoment(ctx, a, s, nil)
	if err != nil {
		return err
	}
	defer b.close()
	all, err := b.List(ctx)
	if err != nil {
		return err
	}
	e, err := all.DumpAt(database, b.moment)
	if err != nil {
		return err
	}
	err = transfer.WriteWhole(ctx, path, func(f *os.File) error {
		dump, err := openDump(ctx, a, b, e, "downloading")
		if err != nil {
			return err
		}
		defer dump.close()
		_, err = io.Copy(f, dump)
		return cmp.Or(err, f.Sync())
	})
	if err == nil {
		fmt.Fprintf(a.Stdout, "Saved the dump of %s from %s to %s.\n", database, catalog.Format(e.Time), path)
	}
	return err
}

// openedDump shows its progress as it is read. Call close.
type openedDump struct {
	object *archive.Object
	size   int64
	show   *console.Progress
}

func openDump(ctx context.Context, a *command.App, b *openedBackup, e catalog.Entry,
	doing string) (*openedDump, error) {
	object, err := b.Open(ctx, e)
	if err != nil {
		return nil, err
	}
	return &openedDump{object, e.Size, a.NewProgress(doing)}, nil
}

func (d *openedDump) Read(p []byte) (int, error) {
	d.show.Bytes(d.object.Downloaded, d.size)
	return d.object.Read(p)
}

func (d *openedDump) close() {
	d.show.Clear()
	d.object.Close()
}
