package diskfaults

import (
	"context"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/testkit/testenv"
)

// The databases of the etcd API and of the application.
const kubernetes, shop = "kubernetes", "shop"

// execute runs statements in a new session, and returns the first column of all results.
func execute(ctx context.Context, dsn string, statements ...string) (column []string, err error) {
	conn, err := pgconn.Connect(ctx, dsn+" sslmode=disable")
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	for _, statement := range statements {
		results, err := conn.Exec(ctx, statement).ReadAll()
		if err != nil {
			return nil, fmt.Errorf("%s: %w", statement, err)
		}
		for _, result := range results {
			for _, row := range result.Rows {
				column = append(column, string(row[0]))
			}
		}
	}
	return column, nil
}

func (r *rig) superuserDSN(node, database string) string {
	return fmt.Sprintf("host=%s/sock port=%d user=kineshim password=%s dbname=%s synchronous_commit=local",
		r.DataDir(node), r.Ports(node).Postgres, r.superuser, database)
}

// shopDSN is how the application connects.
func (r *rig) shopDSN(node string) string { return r.applicationDSN(node, shop) }

func (r *rig) applicationDSN(node, name string) string {
	return fmt.Sprintf("host=127.0.0.1 port=%d password=%s user=%s dbname=%[3]s", r.shopPorts[node], shopPassword, name)
}

// postgresDir returns a directory of the PostgreSQL that the nodes use, by pg_config's option.
func postgresDir(t *testing.T, option string) string {
	out, err := exec.CommandContext(t.Context(), testenv.Program(t, "pg_config"), option).Output()
	must(t, err)
	return strings.TrimSpace(string(out))
}

// sql runs statements as the superuser. They must be safe to repeat.
func (r *rig) sql(node, database string, statements ...string) (column []string) {
	r.t.Helper()
	r.retry("SQL on "+node, func(ctx context.Context) (err error) {
		column, err = execute(ctx, r.superuserDSN(node, database), statements...)
		return err
	})
	return column
}

// numbers is sql for results that are integers.
func (r *rig) numbers(node, database, statement string) (all []int64) {
	r.t.Helper()
	for _, text := range r.sql(node, database, statement) {
		n, err := strconv.ParseInt(text, 10, 64)
		r.must(err)
		all = append(all, n)
	}
	return all
}

// checkpoint writes all pages on both nodes, so that no replay will overwrite damage.
func (r *rig) checkpoint(primary, standby string) {
	r.t.Helper()
	r.sql(primary, kubernetes, "CHECKPOINT")
	r.awaitReplay(primary, standby)
	r.sql(standby, kubernetes, "CHECKPOINT")
}

// evictBuffers reads more than PostgreSQL's buffers hold, often enough to displace much-used pages.
func (r *rig) evictBuffers(node string) {
	const read = "SELECT count(md5(value)) + count(md5(old_value)) FROM kine WHERE name LIKE '" + dataPrefix + "%'"
	for range 6 {
		r.sql(node, kubernetes, read)
		r.sql(node, "postgres", "SET enable_seqscan = off", "SELECT count(prosrc) FROM pg_proc WHERE oid > 0",
			"SELECT count(attname) FROM pg_attribute WHERE attrelid > 0")
	}
}

// awaitReplay waits until the standby has replayed all that the primary has written.
func (r *rig) awaitReplay(primary, standby string) {
	r.t.Helper()
	lsn := r.sql(primary, kubernetes, "SELECT pg_current_wal_flush_lsn()")[0]
	r.until(standby+" has replayed "+lsn, func() string {
		if r.sql(standby, kubernetes, "SELECT pg_last_wal_replay_lsn() >= '"+lsn+"'")[0] != "t" {
			return "it is behind"
		}
		return ""
	})
}
