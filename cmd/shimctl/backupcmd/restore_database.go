package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/backup/archive"
	"kineshim/backup/catalog"
	"kineshim/cmd/shimctl/integritycmd"
	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/proto"
)

// chooseDump returns a database's last dump before the moment, and the request that restores it.
func chooseDump(
	ctx context.Context, a *command.App, b *openedBackup, all catalog.Catalog, name string,
) (e catalog.Entry, _ *proto.RestoreDatabaseRequest, err error) {
	if e, err = all.DumpAt(name, b.moment); err != nil {
		return e, nil, err
	}
	if isNewest := b.moment.Time.IsZero() && b.moment.Revision == 0; isNewest && e.IsUndo() {
		return e, nil, unfinishedRestoreError(all, e, b.moment)
	}
	dump, err := b.Open(ctx, e)
	if err != nil {
		return e, nil, fmt.Errorf("%w\nnothing has changed", err)
	}
	request := &proto.RestoreDatabaseRequest{Name: name, Operator: client.Operator()}
	dump.Close() // the confirmation may take longer than the destination waits
	if request.Settings, err = b.DumpSettings(ctx, all, e); archive.IsLost(err) {
		fmt.Fprintf(a.Stderr, "shimctl: warning: %v; the database's settings stay as they are\n", err)
	} else if err != nil {
		return e, nil, fmt.Errorf("%w\nnothing has changed", err)
	}
	return e, request, nil
}

// unfinishedRestoreError refuses to guess. An operator who repeats a restore doesn't want the content that it
// was to replace, but one who has given up on that restore may.
func unfinishedRestoreError(all catalog.Catalog, undo catalog.Entry, m catalog.Moment) error {
	text := fmt.Sprintf("the newest dump of %s has the content that an unfinished restore was to replace. "+
		"Nothing has changed. Choose a dump:", undo.Database)

	others := all.Where(func(e catalog.Entry) bool { return !e.IsUndo() })
	if earlier, err := others.DumpAt(undo.Database, m); err == nil { // otherwise, there is none
		text += "\n  The last one before that restore:  " + atFlag(earlier)
	}
	return exitcode.Errorf(exitcode.Unsafe, "%s\n  The newest:                        %s", text, atFlag(undo))
}

// atFlag returns the flag that selects a dump. The next dump may follow within a second.
func atFlag(dump catalog.Entry) string {
	return "--at " + dump.Time.Local().Format("2006-01-02T15:04:05.000Z07:00")
}

// printUndo names the dump that was made before a restore. A server with 0.7.0 doesn't mark it.
func printUndo(ctx context.Context, a *command.App, b *openedBackup, name string, before catalog.Catalog) error {
	all, err := b.List(ctx)
	if err != nil {
		return err
	}

	known := before.Dumps(name)
	undo := all.Dumps(name).Where(func(e catalog.Entry) bool { return e.IsUndo() && !slices.Contains(known, e) })
	if len(undo) > 0 {
		fmt.Fprintf(a.Stdout, "To undo this restore: sudo shimctl backup restore --database %s %s\n",
			name, atFlag(undo.Latest()))
	}
	return nil
}

// restoreCopy needs no confirmation, because it replaces nothing.
func restoreCopy(
	ctx context.Context, a *command.App, b *openedBackup, all catalog.Catalog, name, copyName string,
) error {
	e, request, err := chooseDump(ctx, a, b, all, name)
	if err != nil {
		return err
	}
	request.Copy = copyName
	result, err := uploadDump(ctx, a, b, e, request)
	if err != nil {
		return err
	}

	for _, note := range result.GetNotes() {
		fmt.Fprintln(a.Stderr, note)
	}
	fmt.Fprintf(a.Stdout, `Loaded the dump of %s from %s into %s, which isn't backed up.
  To read it:    sudo shimctl database psql %[3]s
  To remove it:  sudo shimctl database drop %[3]s
`, name, catalog.Format(e.Time), copyName)
	return skippedError(result)
}

func skippedError(result *proto.RestoreDatabaseResponse) error {
	if len(result.GetSkipped()) == 0 {
		return nil
	}
	return fmt.Errorf("it has all its rows, but these could not be created:\n%s",
		render.Indent(strings.Join(result.GetSkipped(), "\n")))
}

func restoreDatabase(
	ctx context.Context, a *command.App, b *openedBackup, all catalog.Catalog, name string, o backupRestoreOptions,
) error {
	e, request, err := chooseDump(ctx, a, b, all, name)
	if err != nil {
		return err
	}
	request.AllowPartial = o.allowPartial
	fmt.Fprintf(a.Stdout, "Restore the database %s from its dump of %s.\n  ALL CHANGES to it since then will be lost, "+
		"and its connections closed.\n", name, catalog.Format(e.Time))
	undo := &proto.RunBackupRequest{Job: proto.RunBackupRequest_SNAPSHOT, Database: name, Undo: true}
	if err := prepareRestore(ctx, a, b.node, o, "replace "+name, undo); err != nil {
		return err
	}
	if !o.noUndo {
		if err := printUndo(ctx, a, b, name, all); err != nil {
			return fmt.Errorf("%w\nnothing has changed", err)
		}
	}
	result, err := uploadDump(ctx, a, b, e, request)
	if err != nil {
		return err
	}
	fmt.Fprintf(a.Stdout, "Restored the database %s.\n", name)
	partial := skippedError(result)
	if err := withdrawFindings(ctx, a, b.node); err != nil {
		fmt.Fprintf(a.Stderr, "shimctl: warning: %v; run shimctl verify\n", err)
	}
	// Otherwise, a recovery on new machines would bring the replaced content back.
	dump := &proto.RunBackupRequest{Job: proto.RunBackupRequest_SNAPSHOT, Database: name}
	if err := updateBackup(ctx, a, b.node, dump); err != nil {
		return errors.Join(partial,
			fmt.Errorf("the backup still has the content from before: run shimctl backup now: %w", err))
	}
	return partial
}

// withdrawFindings has the data verified if a server reports damage, since that refuses to dump a
// database until it has seen that the damage is gone.
func withdrawFindings(ctx context.Context, a *command.App, n *client.Node) error {
	damaged := func(member *proto.NodeStatus) bool { return member.GetState().GetDataDamaged() }
	if !slices.ContainsFunc(n.Status.GetNodes(), damaged) {
		return nil
	}
	fmt.Fprintln(a.Stdout, "Verifying the data, which was damaged before.")
	_, err := integritycmd.AwaitScrubs(ctx, a, n)
	return err
}

func uploadDump(ctx context.Context, a *command.App, b *openedBackup, e catalog.Entry,
	request *proto.RestoreDatabaseRequest) (*proto.RestoreDatabaseResponse, error) {
	dump, err := openDump(ctx, a, b, e, "restoring")
	if err != nil {
		return nil, fmt.Errorf("%w\nnothing has changed", err)
	}
	defer dump.close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // a canceled stream is rolled back
	open := proto.NewBackupControlClient(b.node.Conn).RestoreDatabase
	if request.GetCopy() != "" {
		open = proto.NewDatabasesClient(b.node.Conn).RestoreCopy
	}
	out, err := open(ctx)
	if err != nil {
		return nil, explainBackupError(b.node, err)
	}
	result, err := proto.SendDump(out, request, dump)
	if _, fromNode := status.FromError(err); !fromNode {
		return nil, fmt.Errorf("%w\nnothing has changed", err)
	}
	if s := status.Convert(err); s.Code() == codes.Unknown {
		return nil, errors.New(s.Message())
	}
	return result, explainBackupError(b.node, err)
}
