// Package pgserver assembles the packages beside it into one PostgreSQL server, and starts and
// stops it. Package postgres describes its guarantees.
package pgserver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"

	"kineshim/postgres"
	"kineshim/postgres/admin"
	"kineshim/postgres/datadir"
	"kineshim/postgres/osuser"
	"kineshim/postgres/pgconf"
	"kineshim/postgres/pgexec"
	"kineshim/postgres/pgmonitor"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/postmaster"
	"kineshim/postgres/reindex"
	"kineshim/postgres/replication"
	"kineshim/postgres/scrub"
	"kineshim/postgres/statedir"
	"kineshim/postgres/timelines"
)

// Server owns one data directory and at most one postmaster. It is safe for concurrent use. Methods
// that change the process or the data directory take the operation lock (statedir.Dir.Acquire); the
// others run in parallel.
type Server struct {
	// The operations, other than start and stop.
	*datadir.Inspector
	*datadir.Builder
	*replication.Standby
	*replication.Primary
	*pgmonitor.Monitor
	*admin.Admin
	*scrub.Scrubber
	*reindex.Reindexer

	// What they share. Only this package and tests use these directly.
	Config  *postgres.Config
	Dir     *statedir.Dir
	Runner  *pgexec.Runner
	Dialer  *pgsession.Dialer
	Conf    *pgconf.Writer
	Process *postmaster.Supervisor
	History *timelines.Store

	log *slog.Logger
	// settingsError is set when Config.Settings have prevented a start. The operation lock guards
	// it.
	settingsError postgres.CachedError
}

// New validates the configuration and starts nothing. The error lists all problems.
func New(c postgres.Config) (*Server, error) {
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	if c.SocketDir == "" {
		c.SocketDir = filepath.Join(c.StateDir, "postgres", "run")
	}
	if c.SlotKeep == "" {
		c.SlotKeep = "2GB"
	}
	c.Settings = pgconf.WithoutIgnored(c.Settings, c.Log)
	usr, userErr := osuser.Lookup(c.OSUser)
	pinned := c.BinDir != ""
	binDir, binErr := pgexec.FindBinDir(c.BinDir, c.DataDir)
	c.BinDir = binDir
	dir := statedir.New(&c, usr)
	if err := errors.Join(userErr, binErr, validateConfig(&c, dir.SocketPath())); err != nil {
		return nil, err
	}
	return assemble(&c, dir, pgexec.New(&c, dir, pinned)), nil
}

// assemble creates the other parts. Each one uses only parts that precede it.
func assemble(cfg *postgres.Config, dir *statedir.Dir, runner *pgexec.Runner) *Server {
	s := &Server{Config: cfg, log: cfg.Log, Dir: dir, Runner: runner}
	s.Dialer = pgsession.New(cfg)
	s.Conf = pgconf.New(cfg, dir, runner, s.Dialer)
	s.Process = postmaster.New(cfg, dir, runner, s.Dialer)
	s.History = timelines.New(cfg, dir)
	s.Inspector = datadir.NewInspector(cfg, dir, runner, s.Process)
	s.Builder = datadir.NewBuilder(cfg, dir, runner, s.Dialer, s.Conf, s.Process, s.History, s.Inspector)
	s.Monitor = pgmonitor.New(cfg, dir, s.Dialer, s.Conf, s.Process, s.Inspector)
	s.Primary = replication.NewPrimary(s.log, s.Dialer, s.Process)
	s.Standby = replication.NewStandby(
		s.log, dir, runner, s.Dialer, s.Conf, s.Process, s.History, s.Inspector, s.Monitor, s.Primary)
	s.Admin = admin.New(cfg, dir, s.Dialer, s.Conf, s.Process)
	s.Scrubber = scrub.New(cfg, s.Dialer, s.Process, s.History, s.Primary)
	s.Reindexer = reindex.New(cfg, dir, runner, s.Dialer, s.Conf, s.Process, s.Scrubber)
	return s
}

// Close is StopImmediate, and then lets another Server own the data directory. A closed Server may
// be used again.
func (s *Server) Close(ctx context.Context) error {
	if err := s.StopImmediate(ctx); err != nil {
		return err
	}
	return s.Dir.Unclaim()
}

func validateConfig(c *postgres.Config, socketPath string) error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	for _, p := range []struct{ name, path string }{
		{"data directory", c.DataDir}, {"state directory", c.StateDir}, {"socket directory", c.SocketDir},
	} {
		switch {
		case p.path == "":
			bad("%s: not set", p.name)
		case !filepath.IsAbs(p.path) || filepath.Clean(p.path) != p.path:
			bad("%s %q: not an absolute, clean path", p.name, p.path)
		case strings.ContainsAny(p.path, "'\"\\\n,"):
			bad("%s %q: must not contain quotes, backslashes, commas or line breaks", p.name, p.path)
		}
	}
	if statedir.Under(c.StateDir, c.DataDir) || statedir.Under(c.SocketDir, c.DataDir) {
		bad("state directory and socket directory must not be inside the data directory, which a clone replaces")
	}
	if n := len(socketPath); n > maxSocketPath {
		bad("socket path %q is %d bytes; the limit is %d: set socket_dir to a shorter directory", socketPath, n,
			maxSocketPath)
	}
	if c.Peer.Host == "" || strings.ContainsAny(c.Peer.Host, "'\"\\, \t\n#") {
		bad("peer host %q: not a valid address or host name", c.Peer.Host)
	}
	for _, p := range []struct {
		name string
		port int
	}{{"port", c.Port}, {"peer port", c.Peer.Port}} {
		if p.port < 1 || p.port > 65535 {
			bad("%s %d: not between 1 and 65535", p.name, p.port)
		}
	}
	errs = append(errs, postgres.CheckSlotKeep(c.SlotKeep))
	errs = append(errs, c.Secrets.Validate(), pgconf.CheckSettings(c.Settings),
		postgres.ValidateApplications(c.Applications))
	return errors.Join(errs...)
}

// maxSocketPath is the longest path that fits into sockaddr_un, without its terminating zero.
const maxSocketPath = 107
