// Package backupcmd has the command backup, which sets up, reads and restores the continuous
// backup.
package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"kineshim/backup/archive"
	"kineshim/backup/backupconfig"
	"kineshim/backup/backupflags"
	"kineshim/backup/catalog"
	"kineshim/backup/replay"
	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/volumescmd"
	"kineshim/internal/config"
	"kineshim/proto"
)

const (
	// flushTimeout is how long a command that reads the backup waits for the latest changes.
	flushTimeout = 20 * time.Second
	// outageFlushTimeout replaces it while the datastore is unavailable. The node then usually waits
	// for an uploader, which needs the datastore to start.
	outageFlushTimeout = 2 * time.Second
)

// NewBackup returns the command backup.
func NewBackup(a *command.App) *cobra.Command {
	var rows, withVolumes bool
	now := &cobra.Command{
		Use: "now", Short: "take a snapshot and dump the application databases now", Args: command.NoArgs,
		Long: `now stores the latest changes, a snapshot, the configuration and a dump of each application database.
All of that also happens by itself. Use it before an upgrade of an application, for example.

With --volumes, it then backs up this server's volumes. For the other server's, run
sudo shimctl volumes backup there.`,
		Example: `  sudo shimctl backup now`,
		RunE: withBackupNode(a, func(ctx context.Context, n *client.Node, _ []string) error {
			if n.Status.GetBackup() != nil {
				submitHostFiles(ctx, a, n)
			}
			if err := runBackup(ctx, a, n, &proto.RunBackupRequest{Job: proto.RunBackupRequest_SNAPSHOT}); err != nil {
				return err
			}
			return volumescmd.BackUpNow(ctx, a, n, withVolumes)
		}),
	}
	now.Flags().BoolVar(&withVolumes, "volumes", false, "also back up the files in this server's volumes")

	verify := &cobra.Command{
		Use: "verify", Short: "restore the newest backup aside, and compare it with the live data", Args: command.NoArgs,
		Long: `verify does now what happens every night. A server downloads the newest backup, rebuilds the keys in
a temporary file, and compares their hash with that of the live data at the same revision. If they
are equal, expired backups are deleted. If not, it makes a new full backup, and exits with code 1.

The primary then loads the schema of each database's newest dump into a temporary database. If any of
it fails, the exit code is 1 too.`,
		Example: `  sudo shimctl backup verify`,
		RunE: withBackupNode(a, func(ctx context.Context, n *client.Node, _ []string) error {
			return runBackup(ctx, a, n, &proto.RunBackupRequest{Job: proto.RunBackupRequest_VERIFY, Rows: rows})
		}),
	}
	verify.Flags().BoolVar(&rows, "rows", false, "also load the dumps' rows; the servers need space for the largest")
	cmd := command.Group("backup", "set up continuous off-site backups, and restore from them",
		newSetup(a), newStatus(a), newList(a), newShow(a), newUndelete(a), newRestore(a),
		newExport(a), verify, now)
	cmd.Long = `backup manages continuous, encrypted backups in S3, on an SFTP server or in a directory. They contain
all Kubernetes objects, k3s's token, version and configuration files, kineshim's configuration and
the application databases. For the files in volumes, see shimctl volumes.`
	return cmd
}

// withBackupNode connects to the local node for f.
func withBackupNode(a *command.App, f func(context.Context, *client.Node, []string) error) command.RunE {
	return command.Run(func(ctx context.Context, args []string) error {
		if err := a.RequireLocal("a backup contains all of the cluster's data"); err != nil {
			return err
		}
		n, err := a.Open(ctx)
		if err != nil {
			return err
		}
		defer n.Close()
		return f(ctx, n, args)
	})
}

// submitHostFiles does now what kineshim-checks.timer does every minute. It only warns, because the
// data must be backed up in any case.
func submitHostFiles(ctx context.Context, a *command.App, n *client.Node) {
	copied, err := backupconfig.SubmitHostFiles(ctx, n.Conn)
	if err != nil {
		fmt.Fprintln(a.Stderr, "shimctl: warning:", err)
	}
	for _, omission := range copied.Omissions() {
		fmt.Fprintln(a.Stderr, "shimctl: warning: the backup lacks", omission)
	}
}

// runBackup has the cluster do a job, and shows its progress.
func runBackup(ctx context.Context, a *command.App, n *client.Node, r *proto.RunBackupRequest) error {
	show := a.NewProgress("")
	defer show.Clear()
	in, err := proto.NewBackupControlClient(n.Conn).Run(ctx, r)
	for err == nil {
		var p *proto.BackupProgress
		if p, err = in.Recv(); p.GetDone() != "" {
			show.Clear()
			fmt.Fprintln(a.Stdout, p.GetDone())
		}
		show.Say(p.GetDoing())
	}
	if err == io.EOF {
		return nil
	}
	return explainBackupError(n, err)
}

// explainBackupError is ExplainRefusal with the exit code of an ordinary error.
func explainBackupError(n *client.Node, err error) error {
	if err = client.ExplainRefusal(n, err); err != nil {
		return errors.New(err.Error())
	}
	return nil
}

// updateBackup is runBackup for a node that may be nil, or have no backup.
func updateBackup(ctx context.Context, a *command.App, n *client.Node, job *proto.RunBackupRequest) error {
	if n == nil || n.Status.GetBackup() == nil {
		return nil
	}
	return runBackup(ctx, a, n, job)
}

// backupSource has the flags of the commands that read a backup.
type backupSource struct {
	backupflags.Destination
	moment backupflags.Moment
}

func (s *backupSource) addTo(cmd *cobra.Command) {
	cmd.Flags().StringVar(&s.To, "from", "", "read this `destination` instead of the cluster's; needs no running cluster")
	s.Add(cmd.Flags())
	s.AddVersions(cmd.Flags())
}

// openedBackup is a destination that is being read. Call close.
type openedBackup struct {
	*archive.Archive
	moment catalog.Moment
	// node is nil if the flags name both the destination and the key, and none was required.
	node *client.Node
}

func (b *openedBackup) close() {
	if b.Archive != nil {
		_ = b.Store.Close() // only read
	}
	if b.node != nil {
		b.node.Close()
	}
}

// openBackup opens the destination that the flags name, or else the cluster's, after its latest
// changes have been stored. It takes over n, which may be nil.
func openBackup(ctx context.Context, a *command.App, s backupSource, n *client.Node) (_ *openedBackup, err error) {
	b := &openedBackup{node: n}
	defer func() {
		if err != nil {
			b.close()
		}
	}()
	if b.moment, err = s.moment.Parse(time.Now()); err != nil {
		return nil, exitcode.Errorf(exitcode.Usage, "%v", err)
	}
	var cfg config.Node
	if s.To == "" || s.KeyFile == "" {
		if cfg, err = clusterBackup(ctx, a, b, &s.Destination); err != nil {
			return nil, fmt.Errorf("%w\nTo read a backup without its cluster, add --from and --recovery-key-file", err)
		}
	}
	settings, err := s.Over(cfg.Backup)
	if err != nil {
		return nil, exitcode.Errorf(exitcode.Usage, "%v", err)
	}
	key, err := s.Key(a.Stdin, cfg.BackupKeyFile)
	if err != nil {
		return nil, err
	}
	opened, err := s.Open(ctx, settings, key)
	if err != nil {
		return nil, err
	}
	b.Archive = opened
	if b.node != nil {
		b.moment.Current = catalog.History(b.node.Status.GetBackup().GetHistory())
		flushBackup(ctx, a, b.node)
	}
	return b, nil
}

// flushBackup has the latest changes stored. It only warns, because the backup is readable without them.
func flushBackup(ctx context.Context, a *command.App, n *client.Node) {
	outage := !n.Status.GetServing()
	timeout := flushTimeout
	if outage {
		timeout = outageFlushTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	switch err := updateBackup(ctx, a, n, &proto.RunBackupRequest{Job: proto.RunBackupRequest_FLUSH}); {
	case err == nil:
	case outage:
		fmt.Fprintln(a.Stderr, "shimctl: warning: the datastore is unavailable, so the backup may lack its last changes")
	default:
		fmt.Fprintf(a.Stderr, "shimctl: warning: the backup lacks the latest changes: %v\n", err)
	}
}

// openMoment is openBackup for a command that reads one moment. It asks which history is meant, if
// that is unclear.
func openMoment(ctx context.Context, a *command.App, s backupSource, n *client.Node) (*openedBackup, error) {
	b, err := openBackup(ctx, a, s, n)
	if err != nil {
		return nil, err
	}
	if b.moment, err = backupflags.Choose(ctx, b.Archive, b.moment, a.Stdin, a.Stderr); err != nil {
		b.close()
		return nil, err
	}
	return b, nil
}

// clusterBackup connects b to a node if it has none, and returns that node's settings.
func clusterBackup(ctx context.Context, a *command.App, b *openedBackup,
	d *backupflags.Destination) (cfg config.Node, err error) {
	if err := a.RequireLocal("a backup contains all of the cluster's data"); err != nil {
		return cfg, err
	}
	if b.node == nil {
		if b.node, err = a.Open(ctx); err != nil {
			return cfg, err
		}
	}
	cfg, err = d.NodeSettings(ctx, a.Daemon(b.node))
	if err == nil && (cfg.Backup.To == "" || cfg.BackupKeyFile == "") {
		err = errors.New("this cluster has no backup: run shimctl backup setup DESTINATION")
	}
	return cfg, err
}

// replayBackup builds the moment, and prints any warnings. The caller closes the result.
func replayBackup(ctx context.Context, a *command.App, b *openedBackup,
	wants func(string) bool) (*replay.Result, error) {
	show := a.NewProgress("reading the backup")
	r, err := replay.Build(ctx, b.Archive, replay.Options{Moment: b.moment, Wants: wants, Progress: show.Bytes})
	if show.Clear(); err != nil {
		return nil, err
	}
	for _, w := range r.Warnings() {
		fmt.Fprintln(a.Stderr, "shimctl: warning:", w)
	}
	return r, nil
}
