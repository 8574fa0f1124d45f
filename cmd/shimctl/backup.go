package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kineshim/backup/archive"
	"kineshim/backup/backupflags"
	"kineshim/backup/catalog"
	"kineshim/backup/replay"
	"kineshim/internal/config"
	"kineshim/proto"
)

// flushTimeout is how long a command that reads the backup waits for the latest changes.
const flushTimeout = 20 * time.Second

func (a *app) backupCommand() *cobra.Command {
	var rows bool
	job := func(job proto.RunBackupRequest_Job) func(*cobra.Command, []string) error {
		return a.withBackupNode(func(ctx context.Context, n *node, _ []string) error {
			return a.runBackup(ctx, n, &proto.RunBackupRequest{Job: job, Rows: rows})
		})
	}
	now := &cobra.Command{
		Use: "now", Short: "take a snapshot and dump the application databases now", Args: noArgs,
		Long: `now stores the latest changes, a snapshot, the configuration and a dump of each application database.
All of that also happens by itself. Use it before an upgrade of an application, for example.`,
		Example: `  sudo shimctl backup now`, RunE: job(proto.RunBackupRequest_SNAPSHOT),
	}
	verify := &cobra.Command{
		Use: "verify", Short: "restore the newest backup aside, and compare it with the live data", Args: noArgs,
		Long: `verify does now what happens every night. A server downloads the newest backup, rebuilds the keys in
a temporary file, and compares their hash with that of the live data at the same revision. If they
are equal, expired backups are deleted. If not, it makes a new full backup, and exits with code 1.

The primary then loads the schema of each database's newest dump into a temporary database. If any of
it fails, the exit code is 1 too.`,
		Example: `  sudo shimctl backup verify`, RunE: job(proto.RunBackupRequest_VERIFY),
	}
	verify.Flags().BoolVar(&rows, "rows", false, "also load the dumps' rows; the servers need space for the largest")
	cmd := group("backup", "set up continuous off-site backups, and restore from them",
		a.backupSetupCommand(), a.backupListCommand(), a.backupShowCommand(), a.backupRestoreCommand(),
		a.backupExportCommand(), verify, now)
	cmd.Long = `backup manages continuous, encrypted backups in S3, on an SFTP server or in a directory. They contain
all Kubernetes objects, k3s's token and version, kineshim's configuration and the application
databases. They don't contain the files in volumes.`
	return cmd
}

// withBackupNode connects to the local node for f.
func (a *app) withBackupNode(f func(context.Context, *node, []string) error) func(*cobra.Command, []string) error {
	return command(func(ctx context.Context, args []string) error {
		if err := a.requireLocal("a backup contains all of the cluster's data"); err != nil {
			return err
		}
		n, err := a.open(ctx)
		if err != nil {
			return err
		}
		defer n.close()
		return f(ctx, n, args)
	})
}

// runBackup has the cluster do a job, and shows its progress.
func (a *app) runBackup(ctx context.Context, n *node, r *proto.RunBackupRequest) error {
	show := a.newProgress("")
	defer show.end()
	in, err := proto.NewBackupControlClient(n.conn).Run(ctx, r)
	for err == nil {
		var p *proto.BackupProgress
		if p, err = in.Recv(); p.GetDone() != "" {
			show.end()
			fmt.Fprintln(a.stdout, p.GetDone())
		}
		show.say(p.GetDoing())
	}
	if err == io.EOF {
		return nil
	}
	return explainBackupError(n, err)
}

// explainBackupError is explainRefusal with the exit code of an ordinary error.
func explainBackupError(n *node, err error) error {
	if err = explainRefusal(n, err); err != nil {
		return errors.New(err.Error())
	}
	return nil
}

// updateBackup is runBackup for a node that may be nil, or have no backup.
func (a *app) updateBackup(ctx context.Context, n *node, job proto.RunBackupRequest_Job) error {
	if n == nil || n.status.GetBackup() == nil {
		return nil
	}
	return a.runBackup(ctx, n, &proto.RunBackupRequest{Job: job})
}

// backupSettings returns the node's backup sections, and gives d the content of their files.
func (a *app) backupSettings(ctx context.Context, n *node, d *backupflags.Destination) (config.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	r, err := proto.NewSettingsControlClient(n.conn).Get(ctx, &proto.GetSettingsRequest{BackupFiles: true})
	if err != nil {
		return config.Node{}, explainCallError(n.socket, err)
	}
	d.NodeFiles = r.GetFiles()
	text := string(r.GetYaml()) + string(r.GetFileYaml())
	if strings.TrimSpace(text) == "" {
		return config.Node{}, nil
	}
	sections, err := config.ParseSections("the node's settings", []byte(text))
	return sections.Override(config.Node{}), err
}

// backupSource has the flags of the commands that read a backup.
type backupSource struct {
	backupflags.Destination
	moment backupflags.Moment
}

func (s *backupSource) addTo(cmd *cobra.Command) {
	cmd.Flags().StringVar(&s.To, "from", "", "read this `destination` instead of the cluster's; needs no running node")
	s.Add(cmd.Flags())
	s.AddVersions(cmd.Flags())
}

// openedBackup is a destination that is being read. Call close.
type openedBackup struct {
	*archive.Archive
	moment catalog.Moment
	// node is nil if the flags name both the destination and the key, and none was required.
	node *node
}

func (b *openedBackup) close() {
	if b.Archive != nil {
		_ = b.Store.Close() // only read
	}
	if b.node != nil {
		b.node.close()
	}
}

// openBackup opens the destination that the flags name, or else the cluster's, after its latest
// changes have been stored. It takes over n, which may be nil.
func (a *app) openBackup(ctx context.Context, s backupSource, n *node) (_ *openedBackup, err error) {
	b := &openedBackup{node: n}
	defer func() {
		if err != nil {
			b.close()
		}
	}()
	if b.moment, err = s.moment.Parse(time.Now()); err != nil {
		return nil, exitWith(exitUsage, "%v", err)
	}
	var cfg config.Node
	if s.To == "" || s.KeyFile == "" {
		if cfg, err = a.clusterBackup(ctx, b, &s.Destination); err != nil {
			return nil, fmt.Errorf("%w\nTo read a backup without its cluster, add --from and --recovery-key-file", err)
		}
	}
	settings, err := s.Over(cfg.Backup)
	if err != nil {
		return nil, exitWith(exitUsage, "%v", err)
	}
	key, err := s.Key(a.stdin, cfg.BackupKeyFile)
	if err != nil {
		return nil, err
	}
	opened, err := s.Open(ctx, settings, key)
	if err != nil {
		return nil, err
	}
	b.Archive = opened
	if b.node != nil {
		b.moment.Current = catalog.History(b.node.status.GetBackup().GetHistory())
	}
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	if err := a.updateBackup(ctx, b.node, proto.RunBackupRequest_FLUSH); err != nil {
		fmt.Fprintf(a.stderr, "shimctl: warning: the backup lacks the latest changes: %v\n", err)
	}
	return b, nil
}

// openMoment is openBackup for a command that reads one moment. It asks which history is meant, if
// that is unclear.
func (a *app) openMoment(ctx context.Context, s backupSource, n *node) (*openedBackup, error) {
	b, err := a.openBackup(ctx, s, n)
	if err != nil {
		return nil, err
	}
	if b.moment, err = backupflags.Choose(ctx, b.Archive, b.moment, a.stdin, a.stderr); err != nil {
		b.close()
		return nil, err
	}
	return b, nil
}

// clusterBackup connects b to a node if it has none, and returns that node's settings.
func (a *app) clusterBackup(ctx context.Context, b *openedBackup,
	d *backupflags.Destination) (cfg config.Node, err error) {
	if err := a.requireLocal("a backup contains all of the cluster's data"); err != nil {
		return cfg, err
	}
	if b.node == nil {
		if b.node, err = a.open(ctx); err != nil {
			return cfg, err
		}
	}
	cfg, err = a.backupSettings(ctx, b.node, d)
	if err == nil && (cfg.Backup.To == "" || cfg.BackupKeyFile == "") {
		err = errors.New("this cluster has no backup: run shimctl backup setup DESTINATION")
	}
	return cfg, err
}

// replayBackup builds the moment, and prints any warnings. The caller closes the result.
func (a *app) replayBackup(ctx context.Context, b *openedBackup, wants func(string) bool) (*replay.Result, error) {
	show := a.newProgress("reading the backup")
	r, err := replay.Build(ctx, b.Archive, replay.Options{Moment: b.moment, Wants: wants, Progress: show.at})
	if show.end(); err != nil {
		return nil, err
	}
	for _, w := range r.Warnings() {
		fmt.Fprintln(a.stderr, "shimctl: warning:", w)
	}
	return r, nil
}
