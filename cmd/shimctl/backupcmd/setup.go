package backupcmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"kineshim/backup/backupflags"
	"kineshim/backup/destination"
	"kineshim/backup/envelope"
	"kineshim/cmd/shimctl/configcmd"
	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/volumescmd"
	"kineshim/internal/config"
	"kineshim/k3s/k3sconfig"
	"kineshim/proto"
)

// newKeyPath stands for the key in a request, which only names files.
const newKeyPath = "/new-backup-key"

type backupSetupOptions struct {
	backupflags.Destination
	newKey, sameDisk bool
}

func newSetup(a *command.App) *cobra.Command {
	var o backupSetupOptions
	var volumes volumescmd.Setup
	cmd := &cobra.Command{
		Use: "setup [DESTINATION]", Short: "start continuous backups on both servers", Args: cobra.MaximumNArgs(1),
		Long: `setup tests the destination from both servers, stores the settings on both, and makes and verifies
the first backup. The first time, it prints the recovery key. Store that away from the cluster:
nobody can read the backups without it, and it is never shown again.

In a terminal, it asks whether to back up the files in volumes too. Scripts use --volumes.

DESTINATION is s3://BUCKET/PREFIX, sftp://USER@HOST/PATH, or a directory that both servers have
mounted. Without it, setup uses the configured one. Run it again to change the destination or the
credentials, and after rotating k3s's token; it keeps the key.`,
		Example: `  sudo shimctl backup setup s3://shop-backups/cluster-7 \
      --endpoint https://s3.example.net --credentials-file /root/s3
  sudo shimctl backup setup /mnt/nas/kineshim
  sudo shimctl backup setup sftp://backup@nas/kineshim --credentials-file /root/id_backup --host-key SHA256:...`,
		RunE: withBackupNode(a, func(ctx context.Context, n *client.Node, args []string) error {
			if len(args) > 0 {
				o.To = args[0]
			}
			if err := configureBackup(ctx, a, n, o); err != nil {
				return err
			}
			if err := volumes.Apply(ctx, a, n); err != nil {
				return err
			}
			submitHostFiles(ctx, a, n)
			first := &proto.RunBackupRequest{Job: proto.RunBackupRequest_VERIFY, DumpsOnlyWarn: true}
			if err := runBackup(ctx, a, n, first); err != nil {
				return fmt.Errorf("the first backup failed, and the cluster keeps trying: %w", err)
			}
			fmt.Fprintln(a.Stdout, "Backups now run by themselves.")
			return volumes.Ask(ctx, a, n)
		}),
	}
	o.Add(cmd.Flags())
	volumes.Add(cmd.Flags())
	cmd.Flags().DurationVar(&o.Interval, "interval", 0,
		"the most of Kubernetes' changes that losing both servers loses, from 1s (default 1m)")
	cmd.Flags().BoolVar(&o.newKey, "new-key", false, "generate a new recovery key; needs a destination without backups")
	cmd.Flags().BoolVar(&o.sameDisk, "same-disk", false, "allow a directory on the server's own disk, for a trial")
	cmd.MarkFlagsMutuallyExclusive("new-key", "recovery-key-file")
	return cmd
}

func configureBackup(ctx context.Context, a *command.App, n *client.Node, o backupSetupOptions) error {
	cfg, err := o.NodeSettings(ctx, a.Daemon(n))
	if err != nil {
		return err
	}
	if o.To == "" && cfg.Backup.To == "" {
		return exitcode.Errorf(exitcode.Usage,
			"setup needs a destination: s3://BUCKET/PREFIX, sftp://USER@HOST/PATH or a directory")
	}
	if cfg.Backup, err = o.Over(cfg.Backup); err != nil {
		return exitcode.Errorf(exitcode.Usage, "%v", err)
	}
	cfg.Backup.Interval = cmp.Or(o.Interval, cfg.Backup.Interval)
	o.K3sTokenFile = k3sTokenFile()
	cfg.Backup.K3sTokenFile = cmp.Or(o.K3sTokenFile, cfg.Backup.K3sTokenFile)
	recoveryKey, key, err := chooseBackupKey(a, o, cfg.BackupKeyFile)
	if err != nil {
		return err
	}
	if err := testDestination(ctx, a, n, cfg.Backup, key, o); err != nil {
		return fmt.Errorf("%w\nnothing has changed", err)
	}
	request, err := configcmd.RequestToSet(config.SectionsOf(config.Node{Backup: cfg.Backup}), o.ReadFile)
	if err != nil {
		return err
	}
	request.Yaml = fmt.Appendf(request.Yaml, "%s: %s\n", config.BackupKeySection, newKeyPath)
	request.Files[newKeyPath] = key.Encode()
	// The key comes first: whatever fails afterwards, no backup is encrypted to a key that nobody has.
	if recoveryKey != "" {
		if _, err := fmt.Fprintf(a.Stdout, recoveryKeyText, recoveryKey); err != nil {
			return fmt.Errorf("print the recovery key: %w; nothing has changed", err)
		}
	}
	err = configcmd.ChangeSettings(ctx, a, n, request)
	if err != nil && recoveryKey != "" {
		err = fmt.Errorf("%w\nKeep the recovery key, unless setup prints another one when you run it again", err)
	}
	return err
}

const recoveryKeyText = `
This is the recovery key. Store it away from these machines, together with the destination's address
and credentials. It is not shown again, and no backup can be restored on new machines without it.

  %s

`

// chooseBackupKey returns the servers' key, and the recovery key if that is new.
func chooseBackupKey(a *command.App, o backupSetupOptions, current string) (string, *envelope.Key, error) {
	if o.KeyFile == "" && current == "" || o.newKey {
		return envelope.Generate()
	}
	key, err := o.Key(a.Stdin, current)
	if err == nil && o.KeyFile == "" {
		fmt.Fprintln(a.Stdout, "The recovery key stays the same. If you have lost it, use --new-key and another path.")
	}
	return "", key, err
}

// k3sTokenFile returns the file with the token that this machine's k3s or RKE2 last ran with, which
// the service can't read; "" if there is none. The service checks that the token fits the data.
func k3sTokenFile() string {
	dirs := []string{"/var/lib/rancher/rke2/server"}
	if k, err := k3sconfig.Inspect("/"); err == nil {
		dirs = append([]string{k.ServerDir}, dirs...)
	}
	for _, dir := range dirs {
		if _, err := os.Stat(filepath.Join(dir, "token")); err == nil {
			return filepath.Join(dir, "token")
		}
	}
	return ""
}

func testDestination(ctx context.Context, a *command.App, n *client.Node, c config.Backup, key *envelope.Key,
	o backupSetupOptions) error {
	options, err := destination.ReadWith(c, o.ReadFile)
	if err != nil {
		return err
	}
	encoded, err := json.Marshal(options)
	if err != nil {
		return errors.New("can't encode the destination")
	}
	show := a.NewProgress("")
	show.Say("testing the destination")
	r, err := proto.NewBackupControlClient(n.Conn).Test(ctx,
		&proto.TestBackupRequest{Destination: encoded, Key: key.Encode(), SameDisk: o.sameDisk})
	if show.Clear(); err != nil {
		return explainBackupError(n, err)
	}
	fmt.Fprintf(a.Stdout, "The destination works: %s\n", c.To)
	for _, note := range r.GetNotes() {
		fmt.Fprintln(a.Stdout, "Warning:", note)
	}
	return nil
}
