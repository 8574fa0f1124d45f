package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"kineshim/postgres/pgsession"
	"kineshim/testkit/pgtest"
)

// opImport compares shimctl database import with pg_restore -j2 into a plain PostgreSQL that has a
// synchronous standby. It only runs on request.
const opImport = "import"

const (
	importTables = 4
	// importTable takes its number, and its rows, which need 400 bytes each with their indexes.
	importTable = `CREATE TABLE t%[1]d AS SELECT n, md5(n::text) code, now() at, repeat(md5((-n)::text), 8) body
		FROM generate_series(1, %[2]d) n;
		ALTER TABLE t%[1]d ADD PRIMARY KEY (n); CREATE INDEX ON t%[1]d (code)`
	importRowsPerMB = 1e6 / 400
)

// plainPostgres is the peer of an import.
type plainPostgres struct {
	*pgtest.Pair
	// dump is in the custom format.
	dump string
}

func (p plainPostgres) run(name string, args ...string) error {
	cmd, err := p.Primary.Command(name, append([]string{"--dbname=" + p.Primary.DSN("shop")}, args...)...)
	if err != nil {
		return err
	}
	return runCommand(cmd)
}

func (p plainPostgres) writeDump(megabytes int) error {
	if err := p.Primary.CreateDatabase("shop"); err != nil {
		return err
	}
	for table := range importTables {
		rows := megabytes * importRowsPerMB / importTables
		if err := p.run("psql", "-X", "-c", fmt.Sprintf(importTable, table, rows)); err != nil {
			return err
		}
	}
	return p.run("pg_dump", "--format=custom", "--file="+p.dump)
}

// restore replaces the database, as the import does.
func (p plainPostgres) restore() error {
	if err := p.Primary.DropDatabase("shop"); err != nil {
		return err
	}
	if err := p.Primary.CreateDatabase("shop"); err != nil {
		return err
	}
	return p.run("pg_restore", "--jobs=2", p.dump)
}

func (b *bench) runImports(ctx context.Context) (err error) {
	dir := filepath.Join(b.dir, "pg_restore")
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	pair, err := pgtest.StartPair(dir, "wal_log_hints=on") // as checksums or pg_rewind require
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, pair.Remove()) }()

	peer := plainPostgres{Pair: pair, dump: filepath.Join(pair.Primary.Dir, "shop.dump")}
	if err := peer.writeDump(b.jobMegabytes); err != nil {
		return err
	}
	return b.eachApplication(ctx, opImport, func(a *application) error { return b.timeImports(ctx, a, peer) })
}

func (b *bench) timeImports(ctx context.Context, a *application, peer plainPostgres) error {
	pgsession.CloseSession(a.direct) // it would block the exchange of the databases
	load := func() error { return a.shimctl(ctx, "database", "import", "--replace", "shop", peer.dump) }

	var ours, theirs timings
	for range b.rounds {
		if err := ours.measure(opImport, load); err != nil {
			return err
		}
		if err := theirs.measure(opImport, peer.restore); err != nil {
			return err
		}
	}
	return errors.Join(b.reportTimings(a.system, ours), b.reportTimings("pg_restore", theirs))
}
