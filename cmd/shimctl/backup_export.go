package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"kineshim/backup/archive"
	"kineshim/backup/catalog"
)

func (a *app) backupExportCommand() *cobra.Command {
	var s backupSource
	var database string
	cmd := &cobra.Command{
		Use: "export --database NAME FILE", Short: "write a database's dump to a file, for pg_restore", Args: oneFile,
		Long: `export writes a database's last dump before a moment to a file, decrypted, in pg_dump's custom
format. It changes nothing in the cluster.`,
		Example: `  sudo shimctl backup export --database shop shop.dump
  pg_restore --no-owner --dbname copy shop.dump`,
		RunE: command(func(ctx context.Context, args []string) error {
			if database == "" {
				return exitWith(exitUsage, "export needs --database NAME: see shimctl backup list")
			}
			if fi, err := os.Stat(args[0]); args[0] == "-" || err == nil && !fi.Mode().IsRegular() {
				return exitWith(exitUsage, "%s is not a regular file: choose another file", args[0])
			}
			return a.exportDump(ctx, s, database, args[0])
		}),
	}
	s.addTo(cmd)
	s.moment.Add(cmd.Flags())
	cmd.Flags().StringVar(&database, "database", "", "the application database's `name`")
	return cmd
}

func (a *app) exportDump(ctx context.Context, s backupSource, database, path string) error {
	b, err := a.openMoment(ctx, s, nil)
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
	err = writeWhole(ctx, path, func(f *os.File, _ string) (*os.File, error) {
		dump, err := a.openDump(ctx, b, e, "downloading")
		if err != nil {
			return f, err
		}
		defer dump.close()
		_, err = io.Copy(f, dump)
		return f, cmp.Or(err, f.Sync())
	})
	if err == nil {
		fmt.Fprintf(a.stdout, "Saved the dump of %s from %s to %s.\n", database, catalog.Format(e.Time), path)
	}
	return err
}

// openedDump shows its progress as it is read. Call close.
type openedDump struct {
	object *archive.Object
	size   int64
	show   *progress
}

func (a *app) openDump(ctx context.Context, b *openedBackup, e catalog.Entry, doing string) (*openedDump, error) {
	object, err := b.Open(ctx, e)
	if err != nil {
		return nil, err
	}
	return &openedDump{object, e.Size, a.newProgress(doing)}, nil
}

func (d *openedDump) Read(p []byte) (int, error) {
	d.show.at(d.object.Downloaded, d.size)
	return d.object.Read(p)
}

func (d *openedDump) close() {
	d.show.end()
	d.object.Close()
}
