package nodetest

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"kineshim/failover/datanode"
	"kineshim/postgres"
	"kineshim/postgres/pgexec"
	"kineshim/postgres/pgserver"
	"kineshim/testkit/pgtest"
	"kineshim/testkit/testenv"
)

// PostgresConfig returns the configuration of a PostgreSQL in dir whose peer is unreachable.
func PostgresConfig(dir string) postgres.Config {
	return postgres.Config{
		DataDir: filepath.Join(dir, "pgdata"), StateDir: dir, Port: 1,
		Peer: postgres.HostPort{Host: "127.0.0.1", Port: 2}, Secrets: postgres.NewSecrets(),
	}
}

// WithPostgres gives the node a real PostgreSQL, which isn't running.
func (f Node) WithPostgres(t *testing.T, cfg postgres.Config) {
	t.Helper()
	pg, err := pgserver.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	f.Postgres = datanode.Server{Server: pg}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := pg.Close(ctx); err != nil {
			t.Error(err)
		}
	})
}

// WithDatabase is WithPostgres with a new database. It returns a directory of links to PostgreSQL's
// programs, which the test may remove.
func (f Node) WithDatabase(t *testing.T) (programs string) {
	t.Helper()
	testenv.Slow(t, "starts PostgreSQL")
	pgtest.Require(t)
	dir, err := os.MkdirTemp("/tmp", "ks-agent-") // PostgreSQL's user must be able to enter it
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	installed, err := pgexec.FindPrograms(t.Context(), "", "/nonexistent")
	programs = filepath.Join(dir, "programs")
	if err := errors.Join(err, os.Chmod(dir, 0o755), os.Mkdir(programs, 0o755)); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"postgres", "initdb", "pg_basebackup", "pg_rewind", "pg_controldata"} {
		if err := os.Symlink(filepath.Join(installed.Dir, name), filepath.Join(programs, name)); err != nil {
			t.Fatal(err)
		}
	}
	cfg := PostgresConfig(dir)
	cfg.BinDir = programs
	f.WithPostgres(t, cfg)
	if err := f.Postgres.InitDB(t.Context()); err != nil {
		t.Fatal(err)
	}
	return programs
}
