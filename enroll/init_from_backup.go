package enroll

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"kineshim/backup/backupflags"
	"kineshim/backup/recovery"
	"kineshim/internal/cli/termsafe"
	"kineshim/internal/config"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3sdata"
	"kineshim/k3s/k3ssetup"
	"kineshim/raftwitness/join"
	"kineshim/vip"
)

// oldConfigSuffix follows the configuration's path, for the copy from the backup.
const oldConfigSuffix = ".from-backup"

// oldFilesDir is beside the configuration, and gets the old servers' other configuration files.
const oldFilesDir = "files" + oldConfigSuffix

// InitFromBackup is InitWithTokens for a cluster that restores a backup once it is complete.
func (o Options) InitFromBackup(ctx context.Context, stdin io.Reader, stdout, stderr io.Writer) error {
	s, err := o.newSetup("kineshim init", "")
	if err != nil {
		return err
	}
	if err := checkNotMember(s.cfg.DataDir); err != nil { // before the download
		return err
	}
	if s.cfg.Engine == config.EngineKine {
		return errors.New("--from requires engine: native")
	}
	if o.backup, err = o.readBackup(ctx, stdin, stderr); err != nil {
		return fmt.Errorf("%w\nnothing was changed", err)
	}
	defer o.backup.Close()
	fmt.Fprint(stdout, o.backup)
	if o.Rehearsal && k3sdata.IsRelease(o.backup.K3s.ServerVersion()) && k3ssetup.Supported(s.cfg) == nil {
		o.K3s = true // even without tokens, because k3s's configuration is what keeps the pods from running
	}
	if err := o.adoptTokens(); err != nil {
		return err
	}
	switch {
	case o.Rehearsal:
		o.backup.Rehearse()
		err = o.checkRehearsal(s.cfg)
	case !o.VIPGiven && s.Text != nil:
		err = o.adoptVIPs(ctx, stdout)
	}
	if err != nil {
		return err
	}
	target := recovery.Target{DataDir: s.cfg.DataDir, HasVIP: len(s.cfg.VIPs) > 0 || s.Text != nil && o.VIP != ""}
	if target.PostgresMajor, err = s.postgresMajor(ctx); err != nil {
		return err
	}
	if err := o.backup.Fit(target); err != nil {
		return err
	}
	for _, w := range o.backup.Warnings {
		o.Warn(w)
	}
	o.warnOfPackages(ctx, s.cfg, o.backup.Old.Applications.Databases)
	fmt.Fprintln(stdout)
	return o.InitWithTokens(ctx, stdin, stdout)
}

func (o Options) readBackup(ctx context.Context, stdin io.Reader, stderr io.Writer) (*recovery.Source, error) {
	moment, err := o.Moment.Parse(time.Now())
	if err != nil {
		return nil, err
	}
	destination, err := o.From.Over(config.Backup{})
	if err != nil {
		return nil, err
	}
	key, err := o.From.Key(stdin, "")
	if err != nil {
		return nil, err
	}
	a, err := o.From.Open(ctx, destination, key)
	if err != nil {
		return nil, err
	}
	defer a.Store.Close()
	if moment, err = backupflags.Choose(ctx, a, moment, stdin, stderr); err != nil {
		return nil, err
	}
	show := progressOn(stderr)
	defer show("")
	return recovery.Read(ctx, a, destination, moment, show)
}

// checkRehearsal refuses flags and an existing configuration with which a rehearsal would reach
// production.
func (o Options) checkRehearsal(cfg config.Node) error {
	if cfg.Backup.To != "" || cfg.Alarms.Enabled() || len(cfg.Workloads.Fence) > 0 {
		return fmt.Errorf("a rehearsal must have no backup, alarms or power switches: remove them from %s", o.Config)
	}
	var own []netip.Addr
	for address := range strings.SplitSeq(o.VIP+","+vipsOf(cfg), ",") {
		if p, err := (config.VIP{Address: strings.TrimSpace(address)}).Prefix(); err == nil { // init reports the others
			own = append(own, p.Addr())
		}
	}
	for _, v := range o.backup.Old.VIPs {
		if p, err := v.Prefix(); err == nil && slices.Contains(own, p.Addr()) {
			return fmt.Errorf("%s is the original cluster's virtual address: choose another for a rehearsal", v.Address)
		}
	}

	if !o.K3s && o.backup.K3s.Exists() {
		o.Warn("kineshim doesn't configure this Kubernetes, so it can't keep the restored pods from running. " +
			"Start no kubelet: the pods could write to the original cluster's databases and shares")
	}
	return nil
}

// progressOn returns a function that replaces the last line of a terminal, and does nothing elsewhere.
func progressOn(w io.Writer) func(string) {
	shown, last := termsafe.IsTerminal(w), ""
	return func(text string) {
		if shown && text != last {
			last = text
			fmt.Fprintf(termsafe.Raw(w), "\r%s\x1b[K", termsafe.Line(text))
		}
	}
}

// adoptTokens chooses k3s's tokens. The keys decide, because the backup's tokens may be from before
// a rotation.
func (o *Options) adoptTokens() error {
	given, err := o.givenK3sTokens()
	if err != nil {
		return err
	}
	if o.backup.Tokens == nil && !o.K3s && o.K3sTokenFile == "" {
		if o.backup.K3s.ServerVersion() != "" || o.backup.K3s.Unreadable != nil {
			o.Warn("the backup lacks k3s's token. Before you install k3s, run this on both servers: " +
				"shimctl k3s configure --token-file FILE")
		}
		return nil
	}
	o.K3s, o.backupTokens = true, *cmp.Or(o.backup.Tokens, &given)
	switch b, err := o.backup.K3s.Bootstrap(o.backupTokens.Server, given.Server); {
	case errors.Is(err, k3sdata.ErrWrongToken) && given.Server == "":
		o.Warn("the backup lacks the token that k3s's keys are encrypted with. Before you install k3s, run this on both " +
			"servers: shimctl k3s repair --token-file FILE")
	case err != nil:
		return fmt.Errorf("%w than the given one: it must be the server token from the time of the backup", err)
	case b != nil:
		o.backupTokens.Agent = cmp.Or(o.backupTokens.Agent, given.Agent)
		o.backupTokens = b.Tokens(o.backupTokens)
	}
	if t := o.backupTokens; cmp.Or(given.Server, t.Server) != t.Server || cmp.Or(given.Agent, t.Agent) != t.Agent {
		return errors.New("the backup has other tokens for k3s than the given ones: omit --k3s-token-file, " +
			"--k3s-agent-token-file, K3S_TOKEN and K3S_AGENT_TOKEN")
	}
	return nil
}

// k3sSettingsFromBackup is newK3sSettings for a backup that has a cluster or tokens.
func (o Options) k3sSettingsFromBackup(cfg config.Node, k k3sconfig.Server) (*k3ssetup.Settings, error) {
	if needsMigration(k) || k.HasData && k.Tokens() != o.backupTokens {
		return nil, fmt.Errorf("the k3s in %s has another cluster's data: uninstall it first", k.ServerDir)
	}
	s := &k3ssetup.Settings{Tokens: o.backupTokens.Short(), Rehearsal: o.Rehearsal}
	if s.Server == "" {
		s.Tokens = k3ssetup.NewTokens()
	}
	if o.backup.K3s.Exists() {
		s.RestoreOn = cfg.Name
	}
	return s, errors.Join(s.Check(), s.CheckRehearsal(k))
}

// adoptVIPs takes the backup's virtual addresses, unless another machine has one of them.
func (o *Options) adoptVIPs(ctx context.Context, stdout io.Writer) error {
	const remedy = `choose another address with --vip, or none with --vip ""`
	var kernel vip.Kernel
	defer kernel.Close()
	for _, v := range o.backup.Old.VIPs {
		p, err := v.Prefix()
		if err != nil {
			return fmt.Errorf("the backup's virtual address: %w: %s", err, remedy)
		}
		switch found, err := vip.Inspect(ctx, &kernel, vip.VIP{Address: p}); {
		case found.Held || len(found.Claims) > 0:
			return fmt.Errorf("the backup's virtual address %s is in use by %s, so the old cluster may still be running. "+
				"Stop it, or %s", v.Address, cmp.Or(strings.Join(found.Claims, " and "), "this machine"), remedy)
		case errors.Is(err, vip.ErrNoInterface) || errors.Is(err, vip.ErrNotOurs):
			return fmt.Errorf("the backup's virtual address %s doesn't suit this machine: %w\nInstead, %s",
				v.Address, err, remedy)
		case err != nil:
			o.Warn(fmt.Sprintf("can't check that no other machine has %s: %v", v.Address, err))
		}
	}
	if o.VIP = vipsOf(o.backup.Old); o.VIP != "" {
		fmt.Fprintf(stdout, "The new cluster takes over the virtual address %s.\n", o.VIP)
	}
	if old := o.backup.Old.APIServer.Listen; strings.HasPrefix(old, ":") { // a host would be the old machine
		o.APIServerListen = cmp.Or(o.APIServerListen, old)
	}
	return nil
}

// stageBackup stores the backup for the service. Without one, it only removes what an interrupted
// init --from may have left.
func (o Options) stageBackup(ctx context.Context, s nodeSetup, cluster string) error {
	if err := recovery.Discard(s.cfg.DataDir); err != nil || o.backup == nil {
		return err
	}
	if err := o.backup.Stage(ctx, s.cfg.DataDir, cluster); err != nil {
		return err
	}
	o.extractHostFiles()

	if o.backup.File == "" {
		return nil
	}
	return join.ConfigFile{Path: s.Path + oldConfigSuffix, Text: []byte(o.backup.File)}.Save(s.cfg.DataDir)
}

func (o Options) hostFilesDir() string { return filepath.Join(filepath.Dir(o.Config), oldFilesDir) }

// extractHostFiles only warns, because one bad name must not prevent the recovery of the data. It
// leaves the files that were written in o.backup.Hosts.
func (o Options) extractHostFiles() {
	var err error
	if o.backup.Hosts, err = o.backup.Hosts.Extract(o.hostFilesDir()); err != nil {
		o.Warn(fmt.Sprintf("%s is incomplete: %v", o.hostFilesDir(), err))
	}
}

// printRecoverySteps explains what happens with the backup.
func (o Options) printRecoverySteps(stdout io.Writer) {
	if o.backup == nil {
		return
	}
	then := "and then continues to back up to\nthe same place"
	if o.Rehearsal {
		then = "as a rehearsal: it runs no\npods, makes no backups, and sends no alarms"
	}
	fmt.Fprintf(stdout, "\nWhen it has started, the cluster restores the backup, %s. "+
		"Until it is done, shimctl status on this machine shows a warning.\n", then)
	if o.Witness == "" {
		fmt.Fprintln(stdout, "The witness's token is for a witness on site. For a remote one, run here instead: "+
			"kineshim token --witness HOST")
	} else if !o.Rehearsal {
		fmt.Fprintln(stdout, "If the witness also served the lost cluster, remove that site there afterwards: "+
			"see raftwitness leave --help")
	}
	if o.backup.File != "" {
		fmt.Fprintf(stdout, "The old configuration file is in %s, for reference only.\n", o.Config+oldConfigSuffix)
	}

	if list := o.backup.Hosts.List(); list != "" {
		fmt.Fprintf(stdout, "\nThe old servers' files are in %s, and none is applied:\n%s"+
			"Before you install k3s, check them for old addresses, and copy each server's to its replacement.\n",
			o.hostFilesDir(), list)
	} else if o.K3s {
		fmt.Fprintln(stdout, "No configuration files of k3s were recovered. If you had any, create them before you "+
			"install k3s.")
	}
}
