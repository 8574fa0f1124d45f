// Package admin does the administration that isn't part of a failover: applications' databases,
// passwords, certificates, superuser sessions, checkpoints and the WAL size limit.
package admin

import (
	"log/slog"
	"sync"

	"kineshim/postgres"
	"kineshim/postgres/pgconf"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/postmaster"
	"kineshim/postgres/statedir"
)

// Admin administers the server. It is safe for concurrent use.
type Admin struct {
	cfg     *postgres.Config
	log     *slog.Logger
	dir     *statedir.Dir
	dialer  *pgsession.Dialer
	conf    *pgconf.Writer
	process *postmaster.Supervisor

	// loading is held during a restore or an import.
	loading sync.Mutex
}

// New returns an Admin that uses the given parts.
func New(
	cfg *postgres.Config, dir *statedir.Dir, dialer *pgsession.Dialer, conf *pgconf.Writer,
	process *postmaster.Supervisor,
) *Admin {
	return &Admin{cfg: cfg, log: cfg.Log, dir: dir, dialer: dialer, conf: conf, process: process}
}
