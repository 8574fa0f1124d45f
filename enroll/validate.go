package enroll

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"kineshim/databases/applications"
	"kineshim/internal/config"
	"kineshim/internal/config/configcheck"
	"kineshim/internal/fsutil"
	"kineshim/postgres"
	"kineshim/postgres/pgconf"
	"kineshim/raftwitness/join"
	"kineshim/raftwitness/member"
	"kineshim/status/secretcheck"
	"kineshim/vip"
)

// Validate finds everything that keeps a node from working on this machine. It serves --check, init
// and join.
func Validate(ctx context.Context, cfg config.Node) configcheck.Problems {
	all := slices.Concat(ValidateQuickly(cfg), configcheck.NodeListeners(ctx, cfg, configcheck.TryListen))
	if len(cfg.Members) > 1 { // with one, loopback is indistinguishable from a cluster on one machine
		if err := join.LocalNames().Members(ctx, cfg.Name, cfg.Members); err != nil {
			for line := range strings.Lines(err.Error()) {
				all.Add("", errors.New(strings.TrimSpace(line)))
			}
		}
	}
	all.Add(checkPostgres(ctx, cfg))
	all.Add("data_dir", fsutil.CheckMmap(cfg.DataDir))
	return append(all, CheckPackages(ctx, cfg, nil)...)
}

// installation stands in for a key in problems of PostgreSQL's programs, user and directories.
const installation = "PostgreSQL"

// checkPostgres returns the first problem of PostgreSQL's settings or installation, with its key.
func checkPostgres(ctx context.Context, cfg config.Node) (key string, err error) {
	if err := postgres.CheckSlotKeep(cfg.Postgres.SlotKeep); err != nil {
		return "postgres", err
	}
	if err = pgconf.CheckSettings(cfg.Postgres.Settings); err == nil {
		if _, err = (nodeSetup{cfg: cfg}).postgresMajor(ctx); !errors.Is(err, postgres.ErrSettings) {
			return installation, err
		}
	}
	return "postgres.settings", err
}

// ValidateQuickly is the part of Validate that waits for neither DNS nor PostgreSQL, so that a
// starting node can run it.
func ValidateQuickly(cfg config.Node) configcheck.Problems {
	all := configcheck.Node(cfg, secretcheck.Files)
	for i, d := range cfg.Applications.Databases {
		key := fmt.Sprintf("applications.databases.%d.password_file", i)
		if slices.ContainsFunc(all, func(p configcheck.Problem) bool { return p.Key == key }) {
			continue
		}
		password, err := d.ReadPassword()
		if err == nil {
			err = postgres.CheckPassword(password)
		}
		if err != nil {
			all.Warn(key, "%w: %s can't log in once this node is the primary", err, d.User)
		}
	}
	return slices.Concat(all, applications.Validate(cfg), checkVIPs(cfg))
}

// checkVIPs checks that each virtual address has an interface on this machine.
func checkVIPs(cfg config.Node) (all configcheck.Problems) {
	var kernel vip.Kernel
	defer kernel.Close()
	for i, v := range cfg.VIPs {
		p, err := v.Prefix()
		if err != nil || v.HookOnly || config.CheckHostAddress(p) != nil {
			continue // reported already, or not kineshim's to place
		}
		if err := vip.Check(&kernel, vip.VIP{Address: p, Interface: v.Interface}, config.CheckHostAddress); err != nil {
			// A trial cluster on loopback has no subnet for the address.
			trial := errors.Is(err, vip.ErrNoInterface) && v.Interface == "" && config.IsLoopback(cfg.Self().Raft)
			key := fmt.Sprintf("vips.%d", i)
			all = append(all, configcheck.Problem{Key: key, Err: err, Network: true, Warning: trial})
		}
	}
	return all
}

// validate refuses a setup that won't work, and prints warnings.
func (o Options) validate(ctx context.Context, s nodeSetup) error {
	if err := packaged.Check(ctx, s.Path, s.cfg.DataDir); err != nil {
		return err
	}
	all := slices.Concat(s.misread, Validate(ctx, s.cfg))
	if s.inherited { // the cluster runs with these settings, and they can only be edited once the file exists
		all[:len(s.misread)].Tolerate(configcheck.Any)
		all.Tolerate(func(p configcheck.Problem) bool { return config.IsShared(p.Key) })
	}
	if o.Enrolment != "" || o.Enrolments != "" {
		all.TolerateOtherMachine("members." + s.cfg.Name + ".raft")
		// Enrolment by file starts nothing, so PostgreSQL may be set up later.
		all.Tolerate(func(p configcheck.Problem) bool { return p.Key == installation })
	}
	if _, err := member.LoadIdentity(s.cfg.DataDir); err == nil && !o.Check {
		all.Tolerate(configcheck.Any) // a member that resumes its join, or is re-enrolled, is treated like the service
	}
	return all.Report(s.name(), o.Warn)
}
