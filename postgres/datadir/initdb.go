package datadir

import (
	"context"
	"fmt"
	"os"
	"strings"
	"syscall"

	"kineshim/postgres"
)

// WALSegmentMB is the size of a WAL file. A promotion first writes and syncs a whole file for its
// new timeline, which takes most of its time. So this is a quarter of PostgreSQL's usual 16 MB.
// Smaller files would shorten it further, but slow down writes: a commit waits for each new one. A
// database keeps the size it was created with, and the code works with any.
const WALSegmentMB = 4

// initdbWhat names InitDB in the data directory's marker.
const initdbWhat = "initdb"

// InitDB creates a new database cluster with data checksums and with kineshim's roles and database.
// It returns ErrExists if there is a data directory. The data directory appears, by a rename, only
// when it is complete.
func (b *Builder) InitDB(ctx context.Context) error {
	release, err := b.dir.Acquire(ctx)
	if err != nil {
		return fmt.Errorf("initdb: %w", err)
	}
	defer release()
	if err := b.initDB(ctx); err != nil {
		return fmt.Errorf("initdb: %w", err)
	}
	return nil
}

func (b *Builder) initDB(ctx context.Context) error {
	d, err := b.inspector.Inspect(ctx)
	if err != nil {
		return err
	}
	if d.Exists {
		return fmt.Errorf("%s: %w", b.cfg.DataDir, postgres.ErrExists)
	}
	if _, err := b.runner.MajorVersion(ctx); err != nil {
		return err
	}
	fresh, err := b.freshDataDir(ctx)
	if err != nil {
		return err
	}
	verifiers, err := b.cfg.Secrets.Verifiers()
	if err != nil {
		return err
	}
	pwfile := b.dir.Path("initdb.pw")
	if err := b.dir.WriteFile(pwfile, []byte(verifiers[postgres.Superuser]+"\n")); err != nil {
		return err
	}
	defer os.Remove(pwfile)
	b.log.Info("creating a new database", "dir", b.cfg.DataDir)
	initdb := b.runner.Command(syscall.SIGKILL, "initdb", "-D", fresh, "-U", postgres.Superuser, "-k",
		"--auth=scram-sha-256", "--pwfile="+pwfile, "-E", "UTF8", "--locale=C", "--no-instructions",
		fmt.Sprintf("--wal-segsize=%d", WALSegmentMB))
	if err := b.runner.RunCommand(ctx, initdb, nil); err != nil {
		return err
	}
	if err := b.singleUser(ctx, fresh, "postgres", b.roleStatements(verifiers)); err != nil {
		return err
	}
	if err := b.singleUser(ctx, fresh, postgres.Database, ownTables); err != nil {
		return err
	}
	return b.replaceDataDir(ctx, fresh, initdbWhat)
}

// roleStatements creates what database postgres must contain: the functions that pg_rewind needs on
// its source if it doesn't run as superuser (PostgreSQL documentation, pg_rewind, Notes), and
// pg_control's timeline.
func (b *Builder) roleStatements(verifiers map[string]string) []string {
	return []string{
		fmt.Sprintf(`CREATE ROLE %s LOGIN REPLICATION PASSWORD '%s'`, postgres.ReplicationRole,
			verifiers[postgres.ReplicationRole]),
		`GRANT EXECUTE ON FUNCTION pg_catalog.pg_ls_dir(text, boolean, boolean) TO ` + postgres.ReplicationRole,
		`GRANT EXECUTE ON FUNCTION pg_catalog.pg_stat_file(text, boolean) TO ` + postgres.ReplicationRole,
		`GRANT EXECUTE ON FUNCTION pg_catalog.pg_read_binary_file(text) TO ` + postgres.ReplicationRole,
		`GRANT EXECUTE ON FUNCTION pg_catalog.pg_read_binary_file(text, bigint, bigint, boolean) TO ` +
			postgres.ReplicationRole,
		`GRANT EXECUTE ON FUNCTION pg_catalog.pg_control_checkpoint() TO ` + postgres.ReplicationRole,
		`GRANT EXECUTE ON FUNCTION pg_catalog.pg_control_recovery() TO ` + postgres.ReplicationRole,
		fmt.Sprintf(`CREATE ROLE %s LOGIN PASSWORD '%s'`, postgres.KineRole, verifiers[postgres.KineRole]),
		fmt.Sprintf(`CREATE DATABASE %s OWNER %s ENCODING 'UTF8' LC_COLLATE 'C' LC_CTYPE 'C' TEMPLATE template0`,
			postgres.Database, postgres.KineRole),
	}
}

// singleUser runs statements, one per line, in a server without network or other processes. It
// exits at the first error. It uses initdb's settings, so nothing waits for a standby.
func (b *Builder) singleUser(ctx context.Context, dir, database string, statements []string) error {
	cmd := b.runner.Command(syscall.SIGKILL, "postgres", "--single", "-D", dir,
		"-c", "exit_on_error=true",
		"-c", "synchronous_standby_names=",
		"-c", "log_min_error_statement=panic",
		"-c", "log_destination=stderr",
		database)
	cmd.Stdin = strings.NewReader(strings.Join(statements, "\n") + "\n")
	return b.runner.RunCommand(ctx, cmd, nil)
}

// ownTables are created in Database by InitDB, with one row each: the epoch in which the database
// was last served, and a counter that Probe increments.
var ownTables = []string{
	`REVOKE CONNECT, TEMPORARY ON DATABASE ` + postgres.Database + ` FROM PUBLIC`,
	`CREATE SCHEMA IF NOT EXISTS kineshim`,
	`CREATE TABLE IF NOT EXISTS kineshim.epoch (one boolean PRIMARY KEY DEFAULT true CHECK (one), ` +
		`epoch bigint NOT NULL, node text NOT NULL, timeline bigint NOT NULL, at timestamptz NOT NULL DEFAULT now())`,
	`CREATE TABLE IF NOT EXISTS kineshim.probe (one boolean PRIMARY KEY DEFAULT true CHECK (one), n bigint NOT NULL)`,
	`INSERT INTO kineshim.probe (n) VALUES (0) ON CONFLICT DO NOTHING`,
}
