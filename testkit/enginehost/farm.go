package enginehost

import (
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"kineshim/kineshim/engine"
	"kineshim/testkit/pgtest"
)

const (
	// template is a database in which an engine has created its tables. Copying it is faster than
	// creating them for each store.
	template = "engine_template"
	// failTimeout is how long an engine may take to notice that its sessions were terminated.
	failTimeout = 10 * time.Second
)

// Farm runs many hosts, each with a database of its own in one temporary PostgreSQL. It is safe for
// concurrent use.
type Farm struct {
	pg   *pgtest.Server
	log  *slog.Logger
	next atomic.Int64
}

// NewFarm starts PostgreSQL and prepares the template with the engine.
func NewFarm(factory engine.Factory, log *slog.Logger) (*Farm, error) {
	pg, err := pgtest.Start("max_connections=200")
	if err != nil {
		return nil, err
	}
	f := &Farm{pg: pg, log: log}
	host, err := Start(Options{Engine: factory, PG: pg, Database: template, Log: log})
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	// Without connections, no autovacuum worker prevents a copy.
	err = errors.Join(host.Close(), f.pg.Exec("ALTER DATABASE "+template+" ALLOW_CONNECTIONS false"),
		f.pg.Exec("SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE datname = '"+template+"'"))
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// Start starts a host on a copy of the template or, with virgin, on a database that no engine has
// ever used.
func (f *Farm) Start(factory engine.Factory, virgin bool) (*Host, error) {
	name := fmt.Sprintf("engine%d", f.next.Add(1))
	// A file copy of the template costs half as much as logging it.
	from := " TEMPLATE " + template + " STRATEGY file_copy"
	if virgin {
		from = ""
	}
	if err := f.pg.Exec("CREATE DATABASE " + name + " OWNER " + pgtest.Role + from); err != nil {
		return nil, err
	}
	host, err := Start(Options{Engine: factory, PG: f.pg, Database: name, Log: f.log})
	if err != nil {
		return nil, errors.Join(err, f.pg.DropDatabase(name))
	}
	return host, nil
}

// Restart restarts a host's engine; with hard, after it has lost all of its database sessions.
func (f *Farm) Restart(host *Host, hard bool) error {
	if !hard {
		return host.RestartEngine()
	}
	failed := host.EngineFailed()
	err := f.pg.Exec("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '" + host.Database + "'")
	if err != nil {
		return err
	}
	timeout := time.NewTimer(failTimeout)
	defer timeout.Stop()
	select {
	case <-failed:
	case <-timeout.C:
		return fmt.Errorf("the engine has not noticed within %v that its sessions are gone", failTimeout)
	}
	return host.RestartEngine()
}

// End stops a host and drops its database.
func (f *Farm) End(host *Host) error {
	return errors.Join(host.Close(), f.pg.DropDatabase(host.Database))
}

// Close removes PostgreSQL with all databases. All hosts must have been stopped.
func (f *Farm) Close() error { return f.pg.Remove() }
