package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"kineshim/databases/applications"
	"kineshim/enroll"
	"kineshim/internal/config"
	"kineshim/internal/config/configcheck"
	"kineshim/internal/config/reload"
	"kineshim/internal/config/settings"
	"kineshim/postgres"
	"kineshim/postgres/admin"
	"kineshim/raftwitness/join"
	"kineshim/raftwitness/member"
)

// applyTimeout limits the wait for PostgreSQL in a change of the configuration. After that, the
// change is retried in the background.
const applyTimeout = 8 * time.Second

// File is a node's configuration file.
type File struct {
	Path string
	// Config is its last valid content, and Load reads it again. Both include the command line's flags.
	Config config.Node
	Load   func() (config.Node, configcheck.Problems, error)
	// LogLevel is the level of the node's logger.
	LogLevel slog.LevelVar
}

// completed adds the members' addresses from the enrollment.
func completed(cfg config.Node, id member.Identity) (config.Node, error) {
	if err := join.CompleteMembers(&cfg, id); err != nil {
		return cfg, err
	}
	return cfg, enroll.CheckIdentity(cfg, id)
}

// openConfig combines the file with the stored cluster settings. startVoter completes n.settings.
func (n *node) openConfig(file config.Node) {
	store := settings.Open(file.DataDir, n.id.ClusterID, n.log)
	n.config = reload.New(file, reload.Options[config.Node]{
		Load: n.loadFile, Validate: func(cfg config.Node) error { return cfg.Validate() }, Log: n.log,
		Override: func(file config.Node) (config.Node, []string) {
			cfg, unfit := store.Snapshot().Override(file)
			n.unfit.Store(&unfit)
			return cfg, unfit.Warnings()
		},
	})
	n.settings = &settings.Server{
		Store: store, Apply: n.config.Refresh, Warnings: n.settingsWarnings,
		Provided:      func() []string { return applications.Provided(n.config.Current()) },
		FileHasAlarms: func() bool { return settings.Overridable(n.config.File().Alarms) },
		NewForm: func(s settings.Snapshot) string {
			cfg, _ := s.Override(n.config.File()) // sections that don't fit are refused or reported elsewhere
			return applications.NewForm(cfg)
		},
		Name: file.Name, Primary: n.primaryVersion, Check: n.checkSettings,
	}
}

// loadFile reads the file for a reload, and validates it like --check.
func (n *node) loadFile(ctx context.Context) (cfg config.Node, warnings []string, err error) {
	read, all, err := n.file.Load()
	if err == nil {
		cfg, err = completed(read, n.id)
	}
	if err != nil {
		return cfg, nil, err
	}
	if err := enroll.CheckClientAccess(n.file.Path, cfg); err != nil {
		return cfg, nil, err
	}
	all = append(all, enroll.Validate(ctx, cfg)...)
	running := n.config.File()
	all.TolerateUnchanged(append(running.Listeners(), running.MemberListeners()...),
		append(cfg.Listeners(), cfg.MemberListeners()...))

	stored := n.settings.Store.Snapshot()
	_, before := stored.Override(n.config.File())
	next, after := stored.Override(cfg)
	for _, name := range stored.Names() {
		if after[name] != nil && before[name] == nil {
			all.Add("", fmt.Errorf("it conflicts with the cluster settings for %s:\n%w", name, after[name]))
		}
	}
	if !all.Failed() {
		accepted := n.config.Current().Applications.Databases
		all = slices.Concat(all, n.checkChange(ctx, next), n.checkAddedExtensions(ctx, next, accepted))
	}
	if err := all.Report(n.file.Path, func(w string) { warnings = append(warnings, w) }); err != nil {
		return cfg, nil, err
	}
	if maps.Equal(read.Members, n.fileMembers) { // the node follows replacements without a restart
		cfg.Members = n.cfg.Members
	}
	n.file.Config = read
	return cfg, warnings, nil
}

// checkChange finds what would otherwise only fail when the configuration is applied.
func (n *node) checkChange(ctx context.Context, next config.Node) configcheck.Problems {
	all := configcheck.NewListeners(new(n.config.Current()).Listeners(), next.Listeners())
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	actual := func(database string) (postgres.Locale, error) {
		locale, err := n.pg.ExistingLocale(ctx, database)
		if _, primary := n.primaryVersion(); !primary { // it may be cloning, and the primary checks too
			return locale, nil
		}
		return locale, err
	}
	before := n.config.Current().Applications.Databases
	all = append(all, applications.CheckBulkLoad(next.Applications.Databases, n.pg.Major())...)
	return append(all, applications.CheckLocaleChanges(before, next.Applications.Databases, actual)...)
}

// checkAddedExtensions refuses the extensions that only the accepted entries may keep.
func (n *node) checkAddedExtensions(
	ctx context.Context, next config.Node, accepted []config.Application,
) configcheck.Problems {
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	installed := func(database string) []string {
		names, _ := n.pg.ExtensionsIn(ctx, database) // it fails for a new database, which has none
		return names
	}
	return applications.CheckAddedExtensions(accepted, next.Applications.Databases, installed)
}

// settingsWarnings is settings.Member.Warnings.
func (n *node) settingsWarnings() (all []string, restartSuffices bool) {
	problems := n.config.Problems()
	for _, broken := range n.pg.BrokenSettings() {
		problems = append(problems, errors.New(broken))
	}
	// After a change, the reloader reports it too, but not after a failover.
	isReported := errors.Is(errors.Join(problems...), applications.ErrProvision)
	if _, err := n.applications.Load().Provisioned(); err != nil && !isReported {
		problems = append(problems, err)
	}
	if err := applications.CheckConnections(n.config.Current(), n.pg.Conf.MaxConnections()); err != nil {
		problems = append(problems, err)
	}

	for _, err := range problems {
		all = append(all, err.Error())
	}
	return all, !slices.ContainsFunc(problems, outlastsRestart)
}

func outlastsRestart(err error) bool {
	return !errors.Is(err, reload.ErrRestartNeeded) && !errors.Is(err, admin.ErrNotPreloaded)
}

// unservedPorts returns why clients would find a port closed on this node.
func (n *node) unservedPorts() []string {
	all := n.config.UnavailablePorts("vip_etcd", "apiserver", config.ApplicationsSection)
	if err := (*n.unfit.Load())[config.ApplicationsSection]; err != nil {
		all = append(all, settings.Unfit{config.ApplicationsSection: err}.Warnings()...)
	}
	return all
}

// addReloadableParts registers the parts that change in place. It precedes the components that are
// restarted, because those need the addresses and PostgreSQL's access rules.
func (n *node) addReloadableParts(context.Context) (stop func() error, err error) {
	for _, p := range []reload.Part[config.Node]{
		{Keys: []string{"log.level"}, Apply: func(_ context.Context, cfg config.Node) error {
			n.file.LogLevel.Set(cfg.Log.SlogLevel())
			return nil
		}},
		{Keys: []string{"alarms"}, Apply: func(_ context.Context, cfg config.Node) error {
			n.alarms.Apply(cfg.Alarms)
			return nil
		}},
		{Keys: []string{"vips"}, Apply: func(_ context.Context, cfg config.Node) error {
			return n.certs.CoverAddresses(cfg, n.log)
		}},
		{Keys: []string{"vips"}, Apply: n.vips.Apply},
		// The managers read these when they use them.
		{
			Keys:  []string{"workloads", config.BackupSection, config.BackupKeySection},
			Apply: func(context.Context, config.Node) error { return nil },
		},
		{Keys: []string{"applications.databases", postgresSettings}, Filter: n.needNoRestart, Apply: n.reloadPostgres},
	} {
		n.config.Add(p)
	}
	return nil, nil
}

// startReloads enables changes. One to the applications is complete when their databases exist.
func (n *node) startReloads(ctx context.Context) (stop func() error, err error) {
	n.config.Add(reload.Part[config.Node]{
		Keys: []string{"applications"},
		Apply: func(ctx context.Context, cfg config.Node) error {
			server := n.applications.Load()
			if server == nil { // it has failed to start, which is reported
				return nil
			}
			ctx, cancel := context.WithTimeout(ctx, applyTimeout)
			defer cancel()
			server.SetDatabases(cfg.Applications.Databases)
			return inProgressIfLate(ctx, server.AwaitDatabases(ctx))
		},
	})
	return n.config.Start(ctx)
}

const postgresSettings = "postgres.settings"

// needNoRestart removes the PostgreSQL parameters that only a restart can change.
func (n *node) needNoRestart(ctx context.Context, keys []string) []string {
	reloadable, err := n.pg.Conf.Reloadable(ctx)
	if err != nil {
		n.log.Warn("can't find out which PostgreSQL parameters need a restart; assuming all", "error", err)
	}
	return slices.DeleteFunc(keys, func(key string) bool {
		name, isParameter := strings.CutPrefix(key, postgresSettings+".")
		return isParameter && !reloadable[name]
	})
}

func (n *node) reloadPostgres(ctx context.Context, cfg config.Node) error {
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	c := enroll.LocalPostgres(cfg, n.pc.Secrets, n.log)
	return inProgressIfLate(ctx, n.pg.Reconfigure(ctx, c.Settings, c.Applications))
}

// inProgressIfLate marks the error of a part that has only run out of its applyTimeout.
func inProgressIfLate(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("%w: %w", reload.ErrInProgress, err)
	}
	return err
}

// sharedSettings returns what a new server copies into its file.
func (n *node) sharedSettings() (string, error) {
	shared, err := config.SharedSettings(n.cfgPath)
	if err != nil {
		return "", err
	}
	shared, err = n.settings.Store.Snapshot().OverrideShared(shared, n.config.File())
	return shared + enroll.DescribeNeeds(n.config.Current().Applications.Databases), err
}

// primaryVersion is settings.Server.Primary.
func (n *node) primaryVersion() (settings.Version, bool) {
	g := n.agentGate.Load()
	if g == nil {
		return settings.Version{}, false
	}
	token, err := g.Enter()
	rec, _ := n.raft.Record()
	return settings.Version{Generation: rec.Generation, Epoch: token.Epoch}, err == nil
}

// checkSettings is settings.Server.Check. Problems in other parts of the configuration don't count.
func (n *node) checkSettings(ctx context.Context, proposed settings.Snapshot, changed []string) error {
	file := n.config.File()
	_, before := n.settings.Store.Snapshot().Override(file)
	cfg, unfit := proposed.Override(file)
	for _, name := range proposed.Names() {
		if unfit[name] != nil && (before[name] == nil || slices.Contains(changed, name)) {
			return unfit[name]
		}
	}
	accepted := n.config.Current().Applications.Databases
	if proposed.IsRestored(config.ApplicationsSection) { // one missing package must not block the whole recovery
		accepted = cfg.Applications.Databases
	}
	problems := slices.Concat(enroll.ValidateQuickly(cfg), configcheck.NodeListeners(ctx, cfg, configcheck.TryListen),
		n.checkChange(ctx, cfg), enroll.CheckPackages(ctx, cfg, accepted), n.checkAddedExtensions(ctx, cfg, accepted))

	var errs []error
	for _, p := range problems {
		// A node starts with an unusable secret, but there is no reason to store one.
		refused := !p.Warning || strings.HasSuffix(p.Key, "_file")
		if section, _, _ := strings.Cut(p.Key, "."); refused && slices.Contains(changed, section) &&
			proposed.Has(section) && !config.IsMachineKey(p.Key) {
			errs = append(errs, fmt.Errorf("  %w", p))
		}
	}
	return errors.Join(errs...)
}
