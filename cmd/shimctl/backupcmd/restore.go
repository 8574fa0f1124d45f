package backupcmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/backup/catalog"
	"kineshim/backup/overview"
	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/transfercmd"
	"kineshim/proto"
)

type backupRestoreOptions struct{ yes, noUndo, allowPartial bool }

func newRestore(a *command.App) *cobra.Command {
	var s backupSource
	var database, copyName string
	var o backupRestoreOptions
	cmd := &cobra.Command{
		Use: "restore", Short: "put the cluster's keys, or one database, back to a moment", Args: command.NoArgs,
		Long: `restore replaces all keys with those of a moment in the backup, on both servers. Run it on the
primary, with k3s stopped on both servers. It shows what will be lost, and asks first. The present
state stays in the backup, so another restore can undo this one.

It doesn't change application databases, volumes or settings. With --database, it replaces only
that database, with its last dump before the moment. Indexes, constraints and the like that can't be
created are named, and the exit code is then 1. A database that has tables is only replaced without
them if you add --allow-partial.

With --as, it loads that dump into a new database instead, and leaves the present one alone. The copy
has the same login, and isn't backed up. Remove it with shimctl database drop.`,
		Example: `  sudo shimctl backup restore --at "2026-12-26 14:05"
  sudo shimctl backup restore --at 10m
  sudo shimctl backup restore --database shop --at 2d
  sudo shimctl backup restore --database shop --at 2h --as shop_old`,
	}
	cmd.RunE = command.Run(func(ctx context.Context, _ []string) error {
		wantsCopy := cmd.Flags().Changed("as") // an empty name must not replace the database
		if wantsCopy && (database == "" || copyName == "") {
			return exitcode.Errorf(exitcode.Usage, "--as needs a name for the copy, and --database NAME")
		}
		if s.KeyFile == "-" && !o.yes && !wantsCopy {
			return exitcode.Errorf(exitcode.Usage, "standard input can't have both the key and the confirmation: add --yes")
		}
		n, err := transfercmd.ConnectToPrimary(ctx, a)
		if err != nil {
			return err
		}
		b, err := openMoment(ctx, a, s, n)
		if err != nil {
			return err
		}
		defer b.close()
		if database == "" {
			return restoreBackup(ctx, a, b, o)
		}

		all, err := b.List(ctx)
		if err != nil {
			return err
		}
		if wantsCopy {
			return restoreCopy(ctx, a, b, all, database, copyName)
		}
		return restoreDatabase(ctx, a, b, all, database, o)
	})
	s.addTo(cmd)
	s.moment.Add(cmd.Flags())
	cmd.Flags().StringVar(&database, "database", "", "restore the application database with this `name` instead")
	cmd.Flags().StringVar(&copyName, "as", "", "load the database's dump into a new database with this `name`")
	cmd.Flags().BoolVar(&o.yes, "yes", false, "skip the confirmation")
	cmd.Flags().BoolVar(&o.noUndo, "no-undo", false, "don't back up the present state first")
	cmd.Flags().BoolVar(&o.allowPartial, "allow-partial", false,
		"replace a database that has tables even if indexes or constraints must be skipped")
	return cmd
}

// prepareRestore asks for the phrase, and then runs the job that makes the restore reversible.
func prepareRestore(ctx context.Context, a *command.App, n *client.Node, o backupRestoreOptions, phrase string,
	job *proto.RunBackupRequest) error {
	if !o.yes {
		if err := a.Confirm(ctx, phrase); err != nil {
			return err
		}
	}
	if o.noUndo {
		return nil
	}
	if err := updateBackup(ctx, a, n, job); err != nil {
		return exitcode.Errorf(exitcode.Unsafe, "can't back up the present state: %v\nnothing has changed. "+
			"To restore anyway, add --no-undo", err)
	}
	return nil
}

func restoreBackup(ctx context.Context, a *command.App, b *openedBackup, o backupRestoreOptions) error {
	r, err := replayBackup(ctx, a, b, nil)
	if err != nil {
		return fmt.Errorf("%w\nnothing has changed", err)
	}
	defer r.Close()
	fmt.Fprintf(a.Stdout, "Restore the backup of %s: revision %d of history %s, with %d keys.\n",
		catalog.Format(r.DataTime()), r.Header.Revision, r.Base.History, r.Header.Keys)
	loss, err := overview.Compare(ctx, &r.Content, etcdserverpb.NewKVClient(b.node.Conn))
	switch st := b.node.Status; {
	case err == nil:
		fmt.Fprint(a.Stdout, loss)
	case ctx.Err() == nil && st.Member(st.GetNode()).GetState().GetDataDamaged(): // the restore is the remedy
		fmt.Fprintf(a.Stdout, "  ALL LATER CHANGES will be lost. The damaged data can't be compared: %v\n", err)
	default:
		return fmt.Errorf("compare it with the live data: %w\nnothing has changed", err)
	}
	if access := r.Header.Access; access != nil {
		fmt.Fprint(a.Stdout, "  ", transfercmd.RenderAccess(access))
	}
	fmt.Fprint(a.Stdout, "  Volumes and application databases stay as they are.\n",
		transfercmd.ClockWarning(r.Header, time.Now()), transfercmd.RunningK3sWarning(ctx, a, b.node))
	flush := &proto.RunBackupRequest{Job: proto.RunBackupRequest_FLUSH}
	if err := prepareRestore(ctx, a, b.node, o, transfercmd.ReplacePhrase, flush); err != nil {
		return err
	}
	return transfercmd.RestoreContent(ctx, a, b.node, &r.Content, r.Size)
}
