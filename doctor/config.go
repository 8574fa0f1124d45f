package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"time"

	"kineshim/doctor/access"
	"kineshim/doctor/finding"
	"kineshim/doctor/probe"
	"kineshim/internal/config"
	"kineshim/internal/config/configcheck"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/pki/tlsfiles"
	"kineshim/internal/process/service"
	"kineshim/postgres"
	"kineshim/postgres/pgconf"
	"kineshim/postgres/pgexec"
	"kineshim/status/secretcheck"
)

const configCheck = "configuration"

// loadConfig reads the file as kineshim does. Findings mean that kineshim can't start with it.
func loadConfig(path string) (config.Node, health.Report) {
	cfg, err := config.LoadNode(path)
	if _, err = configcheck.Parsed(err); err == nil { // checkValues reports misread values
		if serr := checkSettings(cfg); serr != nil {
			err = fmt.Errorf("%s:\n  postgres.settings: %w", path, serr)
		} else if serr := postgres.CheckSlotKeep(cfg.Postgres.SlotKeep); serr != nil {
			err = fmt.Errorf("%s:\n  postgres: %w", path, serr)
		}
	}
	return cfg, evaluateConfig(path, err)
}

// checkSettings checks PostgreSQL's settings, as far as that is possible without starting it.
func checkSettings(cfg config.Node) error {
	if err := pgconf.CheckSettings(cfg.Postgres.Settings); err != nil || len(cfg.Postgres.Settings) == 0 {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), settingsTimeout)
	defer cancel()
	pgdata := filepath.Join(cfg.DataDir, "pgdata")
	found, err := pgexec.FindPrograms(ctx, cfg.Postgres.BinDir, pgdata)
	if err != nil {
		return nil // another check reports this
	}
	if err := pgconf.TrySettings(ctx, found.Dir, pgdata, cfg.Postgres.Settings); errors.Is(err, postgres.ErrSettings) {
		return err
	}
	return nil
}

// settingsTimeout limits the PostgreSQL run that validates the settings.
const settingsTimeout = 10 * time.Second

// evaluateConfig explains why the configuration can't be used; nil without an error.
func evaluateConfig(path string, err error) health.Report {
	n := finding.Group{Check: configCheck}
	switch {
	case err == nil:
	case errors.Is(err, fs.ErrNotExist):
		n.Fail(healthcode.ConfigInvalid, "kineshim init and kineshim join create it, as root; "+
			"there is an example in /usr/share/doc/kineshim/examples/kineshim.yaml\n"+
			"if it is elsewhere: shimctl doctor --config FILE", "there is no %s", path)
	case errors.Is(err, fs.ErrPermission):
		n.Fail(healthcode.CheckIncomplete, "run it as root: sudo shimctl doctor",
			"%s cannot be read: permission denied", path)
	default:
		n.Fail(healthcode.ConfigInvalid,
			"fix it; the keys are described in docs/reference/configuration.md\nthen: kineshim --config "+
				service.ShellQuote(path)+" --check", "%v", err)
	}
	return n.All
}

// checkValues runs the validation of kineshim --check. The checks of virtual addresses and
// PostgreSQL are separate groups.
func (n *node) checkValues(ctx context.Context, ports probe.Ports) health.Report {
	_, err := config.LoadNode(n.path)
	all, err := configcheck.Parsed(err)
	if err != nil {
		return evaluateConfig(n.path, err)
	}
	all = append(all, configcheck.Node(n.cfg, secretcheck.Files)...)
	if n.running { // otherwise checkOwnPorts opens each port
		try := func(address string) error { return ports.TryListen(address, false) }
		all = append(all, configcheck.NodeListeners(ctx, n.cfg, try)...)
	}
	f := finding.Group{Check: configCheck}
	remedy := "fix it, then: kineshim --config " + service.ShellQuote(n.path) + " --check"
	for _, p := range all {
		switch {
		case p.Key == "client_tls", p.Key == "applications", errors.Is(p, fs.ErrNotExist) && n.user.known:
			// checkNamedFiles reports these, with more specific remedies.
		case errors.Is(p, fs.ErrPermission):
			f.Unsure("run it as root: sudo shimctl doctor", "%v", p)
		case p.Warning:
			f.Warn(healthcode.ConfigInvalid, remedy, "%v", p)
		default:
			f.Fail(healthcode.ConfigInvalid, remedy, "%v", p)
		}
	}
	if !all.Failed() {
		f.OK("%s is valid", n.path)
	}
	return f.All
}

// checkConfig checks access to the configuration, the files that it names, and the data directory.
func (n *node) checkConfig(path string, files access.Files) health.Report {
	f := finding.Group{Check: configCheck}
	n.checkConfigFile(&f, path, files)
	n.checkNamedFiles(&f, files)
	n.checkClients(&f)
	n.checkApplicationTLS(&f)
	n.checkDataDir(&f, files)
	return f.All
}

func (n *node) checkConfigFile(f *finding.Group, path string, files access.Files) {
	s, err := files.Stat(path)
	if err != nil {
		f.Fail(healthcode.PermissionsWrong, "ls -l "+service.ShellQuote(path), "can't read its owner: %v", err)
		return
	}
	const readable, writable, groupWritable = 0o004, 0o002, 0o020
	mode := s.Mode.Perm()
	var unreadable error
	if n.user.known {
		unreadable = access.Check(files, n.user.User, path, 4)
	}
	switch {
	case unreadable != nil:
		f.Fail(healthcode.PermissionsWrong, access.Remedy(unreadable), "the service cannot read %s: %v", path, unreadable)
	case mode&writable != 0:
		f.Fail(healthcode.PermissionsWrong, n.onlyFor(path),
			"every user on this machine can change %s (mode %04o), which contains commands that the service runs", path, mode)
	case mode&groupWritable != 0:
		f.Warn(healthcode.PermissionsWrong, "chmod g-w "+service.ShellQuote(path),
			"the group of %s can change it (mode %04o)", path, mode)
	case mode&readable != 0:
		f.Warn(healthcode.PermissionsWrong, n.onlyFor(path),
			"every user on this machine can read %s (mode %04o), which may contain passwords", path, mode)
	case s.UID != 0 && n.user.known && s.UID != n.user.UID:
		f.Warn(healthcode.PermissionsWrong, "chown root "+service.ShellQuote(path),
			"%s is owned by user %d, which is neither root nor the service's user", path, s.UID)
	case !n.user.known:
		f.Skip("%s has mode %04o; the service's user is unknown, so its access can't be checked", path, mode)
	default:
		f.OK("%s is readable by the service user %s but not by others (mode %04o)", path, n.user.Name, mode)
	}
}

// onlyFor returns the command that restricts the file to root and the service.
func (n *node) onlyFor(path string) string {
	path = service.ShellQuote(path)
	if !n.user.known || n.user.Root() {
		return "chmod 600 " + path
	}
	return fmt.Sprintf("chgrp %s %s && chmod 640 %s", n.user.Name, path, path)
}

// checkNamedFiles checks whether the service can use the files that the configuration names.
func (n *node) checkNamedFiles(f *finding.Group, files access.Files) {
	sandbox := service.NewSandbox(n.unit)
	for _, named := range n.cfg.Files() {
		if !n.user.known {
			break
		}
		bit := fs.FileMode(4)
		if named.Program {
			bit = 1
		}
		if sandbox.Hides(named.Path) {
			f.Fail(healthcode.PermissionsWrong,
				"copy it to /etc/kineshim, which the service can read, and set "+named.Key+" to that",
				"%s: the service can't access %s, because its unit hides home directories (ProtectHome=yes)", named.Key, named.Path)
			continue
		}
		if err := access.Check(files, n.user.User, named.Path, bit); err != nil {
			f.Fail(healthcode.PermissionsWrong, access.Remedy(err), "%s: %v", named.Key, err)
		}
	}
	checkShown(f, "client_tls", "clients", n.cfg.ClientTLS)
	checkShown(f, "applications", "applications", n.cfg.Applications.TLS())
}

// checkShown checks the TLS certificate that is configured under key.
func checkShown(f *finding.Group, key, whom string, t config.ClientTLS) {
	if !t.Enabled() {
		return
	}
	source, err := tlsfiles.Open(tlsfiles.Files{Cert: t.CertFile, Key: t.KeyFile, CA: t.TrustedCAFile},
		slog.New(slog.DiscardHandler))
	if err != nil {
		f.Fail(healthcode.CertificateInvalid, "put a certificate and the matching key there, in PEM format",
			"%s: %v", key, err)
		return
	}
	for _, w := range source.Warnings() {
		f.Warn(healthcode.CertificateExpiring, "replace the file: kineshim reloads it automatically", "%s: %s", key, w)
	}
	f.OK("%s: the certificate for %s is valid until %s", key, whom, day(source.Leaf().NotAfter))
}

// checkDataDir checks that only the service can use the data directory.
func (n *node) checkDataDir(f *finding.Group, files access.Files) {
	dir := n.cfg.DataDir
	s, err := files.Stat(dir)
	owner := "kineshim"
	if n.user.known {
		owner = n.user.Name
	}
	quoted := service.ShellQuote(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		f.Fail(healthcode.ConfigInvalid, fmt.Sprintf("install -d -m 0700 -o %s -g %s %s", owner, owner, quoted),
			"there is no data directory %s", dir)
	case err != nil:
		f.Fail(healthcode.PermissionsWrong, access.Remedy(err), "the data directory: %v", err)
	case !s.Mode.IsDir():
		f.Fail(healthcode.ConfigInvalid, "set data_dir to a directory", "%s is not a directory", dir)
	case n.user.known && s.UID != n.user.UID:
		f.Fail(healthcode.PermissionsWrong, fmt.Sprintf("chown -R %s: %s", owner, quoted),
			"the data directory %s is owned by user %d, but the service runs as %s (%d)", dir, s.UID, n.user.Name, n.user.UID)
	case s.Mode.Perm()&0o022 != 0:
		f.Fail(healthcode.PermissionsWrong, "chmod go-w "+quoted,
			"users other than its owner can write to the data directory %s (mode %04o)", dir, s.Mode.Perm())
	default:
		f.OK("the data directory %s is owned by the service user (mode %04o)", dir, s.Mode.Perm())
	}
}
