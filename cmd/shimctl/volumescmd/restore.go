package volumescmd

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"kineshim/backup/backupflags"
	"kineshim/backup/catalog"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/config"
	"kineshim/internal/process/service"
	"kineshim/k3s/k3ssetup"
	"kineshim/volumes"
	"kineshim/volumes/restore"
)

// restoreOptions are the arguments of shimctl volumes restore.
type restoreOptions struct {
	restore.Request
	from              backupflags.Destination
	at, to            string
	yes, allowPartial bool
}

func newRestore(a *command.App) *cobra.Command {
	o := restoreOptions{Operation: volumes.Restore}
	cmd := &cobra.Command{
		Use: "restore NAMESPACE/CLAIM...", Short: "restore volumes onto this server, and start their pods here",
		Long: `restore shows how old each backup is, and asks. It extracts the files, stops the pods, and binds the
claims to this server, where the pods start again. It includes their other claims, unless those are
here already. Applications return one by one, the smallest first. The replaced files are kept. If it
is interrupted, run it again for the claims that remain. A volume leaves a silent server only after
shimctl node off.`,
		Example: `  sudo shimctl volumes restore shop/data --at 3h
  sudo shimctl volumes restore --server node1
  sudo shimctl volumes restore shop/data --to /root/files`,
		Args: o.parse,
		RunE: withNode(a, o.run),
	}

	f := cmd.Flags()
	f.StringVar(&o.at, "at", "", "take the last backup up to this `time`, such as \"2026-12-26 14:05\" or 3h")
	f.StringVar(&o.Server, "server", "", "restore all volumes of the server with this `name`")
	f.StringVar(&o.to, "to", "", "only extract the files, into this new `directory`")
	f.BoolVar(&o.yes, "yes", false, "skip the confirmation")
	f.BoolVar(&o.allowPartial, "allow-partial", false, "use a backup even if some of its files are damaged")
	f.StringVar(&o.from.To, "from", "", "read this `destination` instead of the cluster's")
	o.from.Add(f)
	o.from.AddVersions(f)
	return cmd
}

func (o *restoreOptions) parse(cmd *cobra.Command, args []string) (err error) {
	if err := selectClaims(&o.Request, args); err != nil {
		return err
	}

	switch {
	case cmd.Flags().Changed("to") && (o.to == "" || len(args) != 1):
		return errors.New("--to takes a directory and one claim")
	case o.from.KeyFile == "-" && !o.yes && o.to == "":
		return errors.New("standard input can't have both the key and the confirmation: add --yes")
	case cmd.Flags().Changed("at"):
		o.At, err = catalog.ParseTime(o.at, time.Now())
	}

	cmd.LocalFlags().VisitAll(o.repeatFlag)
	return err
}

// repeatFlag adds a flag to the command that continues a failed restore.
func (o *restoreOptions) repeatFlag(f *pflag.Flag) {
	value := f.Value.String()
	if f.Name == "at" { // a relative time would select another backup later
		value = catalog.Format(o.At)
	}
	if f.Changed && f.Name != "server" {
		o.Flags += " --" + f.Name + "=" + service.ShellQuote(value)
	}
}

func (o *restoreOptions) run(ctx context.Context, s *session, _ []string) error {
	if o.to == "" {
		if err := refuseInRehearsal(s.app); err != nil {
			return err
		}
		outliveTerminal()
	}

	stored, err := s.OpenStored(ctx, &o.from)
	if err != nil {
		return err
	}
	defer stored.Close()

	x := stored.Extractor()
	x.AllowDamaged = o.allowPartial
	if o.to != "" {
		return o.extractOnly(ctx, x, stored.All)
	}

	if err := s.FindK3s(); err != nil {
		return err
	}
	r := s.Restorer(x)
	r.Backups = stored.All
	return s.restore(ctx, r, o.Request, o.yes)
}

// refuseInRehearsal keeps a restore from waiting for pods that can't start.
func refuseInRehearsal(a *command.App) error {
	m, err := loadMachine(a, config.DefaultNodeFile)
	isRehearsal := err == nil && m.Settings != nil && m.Settings.Rehearsal // a restore doesn't need these files
	if isRehearsal && k3ssetup.RunsNoPods(m.K3s) {
		return exitcode.Errorf(exitcode.Unsafe, "this cluster is a rehearsal, which runs no pods. "+
			"To extract a volume's files, name its claim, and add --to DIRECTORY")
	}
	return nil
}

// extractOnly needs neither k3s nor the claim.
func (o *restoreOptions) extractOnly(ctx context.Context, x restore.Extractor, all []volumes.Backup) error {
	b, err := restore.Choose(all, o.Claims[0], "", o.At)
	if err != nil {
		return err
	}
	if err := restore.Ambiguous(all, b); err != nil && o.At.IsZero() {
		return err
	}

	dir, err := filepath.Abs(o.to)
	if err != nil {
		return err
	}
	if err := x.ExtractTo(ctx, b, dir); err != nil {
		return err
	}

	fmt.Fprintf(x.Out, "Extracted %s into %s\n", describeBackup(b), dir)
	return nil
}

func newRelease(a *command.App) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "release NAMESPACE/CLAIM...", Short: "use volumes on this server without restoring them",
		Long: `release binds a claim to the directory that this server has for it, or to an empty one. That unblocks
its pods. Its next backup supersedes the earlier ones, which then expire.`,
		Example: "  sudo shimctl volumes release shop/cache", Args: cobra.MinimumNArgs(1),
		RunE: withSession(a, func(ctx context.Context, s *session, args []string) error {
			outliveTerminal()
			q := restore.Request{Operation: volumes.Release, Claims: args}
			return s.restore(ctx, s.Restorer(restore.Extractor{}), q, yes)
		}),
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation")
	return cmd
}

func (s *session) restore(ctx context.Context, r restore.Restorer, q restore.Request, yes bool) error {
	p, err := r.Plan(ctx, q)
	if err != nil {
		return err
	}
	return s.carryOut(ctx, r, p, yes)
}
