package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"strings"
	"time"

	"kineshim/doctor/access"
	"kineshim/doctor/finding"
	"kineshim/doctor/probe"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/postgres"
	"kineshim/postgres/pgexec"
)

const postgresCheck = "postgresql"

// checkPostgres checks the programs, the version of the data, the user, and port conflicts.
func (n *node) checkPostgres(ctx context.Context, p probe.Postgres, files access.Files,
	users access.Users) health.Report {
	f := finding.Group{Check: postgresCheck}
	found, err := p.Find(ctx, n.cfg.Postgres.BinDir, filepath.Join(n.cfg.DataDir, "pgdata"))
	n.evaluatePrograms(&f, found, err)
	n.evaluateOSUser(&f, files, users)
	if r, ok := p.(raisedSettings); ok && err == nil && found.DataMajor == found.Major {
		n.evaluateRaised(ctx, &f, r, found.Dir)
	}
	if err == nil {
		n.evaluateOtherMajor(&f, found.Major)
		n.evaluateEndOfLife(&f, found.Major)
	}
	n.evaluateDistribution(&f, p.Distribution())
	return f.All
}

// raisedSettings finds settings with a higher value than configured.
type raisedSettings interface {
	// Raised calls pgconf.FindRaised.
	Raised(ctx context.Context, binDir, dataDir string, settings map[string]string) ([]postgres.Raised, error)
}

func (n *node) evaluateRaised(ctx context.Context, f *finding.Group, r raisedSettings, binDir string) {
	raised, err := r.Raised(ctx, binDir, filepath.Join(n.cfg.DataDir, "pgdata"), n.cfg.Postgres.Settings)
	if err != nil {
		return // another check reports an unreadable data directory
	}
	for _, x := range raised {
		f.Warn(healthcode.SettingsUnapplied, fmt.Sprintf("set %s to %d, or remove it", x.Name, x.To),
			"postgres.settings has %s: %s, but PostgreSQL uses %d: this setting can only be increased, "+
				"because a standby doesn't start with a lower value than the primary had", x.Name, x.Set, x.To)
	}
}

func (n *node) evaluatePrograms(f *finding.Group, p pgexec.Programs, err error) {
	install := pgexec.InstallCommand(max(p.DataMajor, 0)) + ", or set postgres.bin_dir"
	if p.DataMajor == 0 {
		install = "install PostgreSQL " + pgexec.SupportedVersions() + ": " + install
	}
	switch {
	case errors.Is(err, fs.ErrPermission):
		f.Unsure("run it as root: sudo shimctl doctor", "can't check PostgreSQL: %v", err)
	case err != nil:
		f.Fail(healthcode.PackageMissing, install, "%v", err)
	case len(p.Missing) > 0:
		f.Fail(healthcode.PackageMissing, install, "%s lacks %s", p.Dir, strings.Join(p.Missing, ", "))
	case !pgexec.Supported(p.Major):
		f.Fail(healthcode.PostgresVersionWrong, install,
			"PostgreSQL %d in %s: versions %s are supported", p.Major, p.Dir, pgexec.SupportedVersions())
	case p.DataMajor != 0 && p.DataMajor != p.Major:
		f.Fail(healthcode.PostgresVersionWrong, install, "PostgreSQL %d in %s, but the data in %s is from version %d",
			p.Major, p.Dir, filepath.Join(n.cfg.DataDir, "pgdata"), p.DataMajor)
	case p.DataMajor != 0:
		f.OK("PostgreSQL %d in %s, the same version as the data", p.Major, p.Dir)
	default:
		f.OK("PostgreSQL %d in %s; there is no data yet", p.Major, p.Dir)
	}
}

// evaluateEndOfLife follows PostgreSQL's policy: one major version each year, whose final release is
// in November five years later. That of 14 was in 2026.
func (n *node) evaluateEndOfLife(f *finding.Group, major int) {
	finalYear := 2026 + major - 14
	endOfLife := time.Date(finalYear, time.December, 1, 0, 0, 0, 0, time.UTC)
	if pgexec.Supported(major) && n.now.After(endOfLife) {
		f.Warn(healthcode.PostgresVersionWrong, "see docs/operate/upgrade.md#postgresql-major-upgrade",
			"PostgreSQL %d reached its end of life in November %d: its authors no longer fix it", major, finalYear)
	}
}

// evaluateOSUser checks PostgreSQL's user. PostgreSQL refuses to run as root, and only root can start
// it as another user.
func (n *node) evaluateOSUser(f *finding.Group, files access.Files, users access.Users) {
	name := n.cfg.Postgres.OSUser
	switch {
	case !n.user.known:
		f.Unsure("install kineshim's unit, or create its data directory",
			"PostgreSQL's user is unknown: there is neither a unit nor a data directory")
		return
	case !n.user.Root() && name != "" && name != n.user.Name:
		f.Fail(healthcode.ConfigInvalid, "remove postgres.os_user from the configuration",
			"postgres.os_user is %s, but kineshim runs as %s, and only root can run PostgreSQL as another user",
			name, n.user.Name)
		return
	case !n.user.Root():
		f.OK("PostgreSQL runs as %s, kineshim's own user", n.user.Name)
		return
	case name == "":
		name = "postgres"
	}
	u, err := users.ByName(name)
	switch {
	case err != nil:
		f.Fail(healthcode.ConfigInvalid, "useradd --system "+name+", or set postgres.os_user",
			"kineshim runs as root, and there is no user %s to run PostgreSQL as: %v", name, err)
	case u.Root():
		f.Fail(healthcode.ConfigInvalid, "set postgres.os_user to another user", "PostgreSQL refuses to run as root")
	default:
		if err := access.Check(files, u, n.cfg.DataDir, 1); err != nil && !errors.Is(err, fs.ErrNotExist) {
			f.Fail(healthcode.PermissionsWrong, "chmod o+x on that directory, or use another data_dir",
				"kineshim runs PostgreSQL as %s: %v", name, err)
			return
		}
		f.OK("PostgreSQL runs as %s", name)
	}
}

// evaluateOtherMajor compares the major version with the other node's. If a standby streams, the
// versions are equal, because physical replication requires that.
func (n *node) evaluateOtherMajor(f *finding.Group, major int) {
	other := n.other()
	for _, s := range n.status.GetNodes() {
		state := s.GetState()
		if theirs := int(state.GetPostgresMajor()); !s.GetSelf() && theirs != 0 && theirs != major {
			f.Fail(healthcode.PostgresVersionWrong,
				fmt.Sprintf("install the same version on both: %s here, or PostgreSQL %d on %s; "+
					"or set postgres.bin_dir", pgexec.InstallCommand(theirs), major, other),
				"%s has PostgreSQL %d, but this node has %d: replication needs the same major version", other, theirs, major)
			return
		} else if !s.GetSelf() && theirs != 0 {
			f.OK("%s has PostgreSQL %d too", other, major)
			return
		}
		if state.GetStreaming() && s.GetReachable() {
			f.OK("%s has PostgreSQL %d too, because replication between the two works", other, major)
			return
		}
	}
	f.Skip("the PostgreSQL version of %s is unknown: it must be %d too; shimctl doctor there shows it", other, major)
}

// evaluateDistribution finds a distribution-managed PostgreSQL that uses the same port.
func (n *node) evaluateDistribution(f *finding.Group, clusters []probe.DistributionCluster) {
	_, port, err := net.SplitHostPort(n.self.postgres)
	if err != nil {
		return
	}
	for _, c := range clusters {
		if c.Port != port {
			continue
		}
		version, name, _ := strings.Cut(c.Name, "/")
		do := fmt.Sprintf("change the port of one of the two: in %s, and restart it\n"+
			"or, if it isn't needed, pg_dropcluster --stop %s %s, which deletes its data",
			c.Config, version, name)
		if c.Automatic {
			f.Fail(healthcode.PortUnavailable, do,
				"the distribution's PostgreSQL %s also uses port %s and starts at boot", c.Name, port)
		} else {
			f.Warn(healthcode.PortUnavailable, do, "the distribution's PostgreSQL %s also uses port %s", c.Name, port)
		}
	}
}
