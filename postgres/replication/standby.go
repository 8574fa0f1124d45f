// Package replication controls PostgreSQL's two roles. A Standby follows the peer, freezes and is
// promoted. A Primary commits the epoch, and decides who acknowledges commits: the standby, or
// kineshim itself (solo).
package replication

import (
	"log/slog"

	"kineshim/postgres/datadir"
	"kineshim/postgres/pgconf"
	"kineshim/postgres/pgexec"
	"kineshim/postgres/pgmonitor"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/postmaster"
	"kineshim/postgres/statedir"
	"kineshim/postgres/timelines"
)

// Standby controls a server in recovery. Follow, Freeze and Promote take the operation lock. It is
// safe for concurrent use.
type Standby struct {
	log       *slog.Logger
	dir       *statedir.Dir
	runner    *pgexec.Runner
	dialer    *pgsession.Dialer
	conf      *pgconf.Writer
	process   *postmaster.Supervisor
	history   *timelines.Store
	inspector *datadir.Inspector
	monitor   *pgmonitor.Monitor
	primary   *Primary
}

// NewStandby returns a Standby that uses the given parts.
func NewStandby(
	log *slog.Logger, dir *statedir.Dir, runner *pgexec.Runner, dialer *pgsession.Dialer,
	conf *pgconf.Writer, process *postmaster.Supervisor, history *timelines.Store,
	inspector *datadir.Inspector, monitor *pgmonitor.Monitor, primary *Primary,
) *Standby {
	return &Standby{
		log: log, dir: dir, runner: runner, dialer: dialer, conf: conf, process: process, history: history,
		inspector: inspector, monitor: monitor, primary: primary,
	}
}
