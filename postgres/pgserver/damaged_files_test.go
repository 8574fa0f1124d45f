package pgserver_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/testkit/testenv"
)

// flip changes one bit of each file that matches one of the patterns.
func flip(t *testing.T, n *Node, at int, patterns ...string) {
	t.Helper()
	for _, pattern := range patterns {
		paths, err := filepath.Glob(filepath.Join(n.Root, pattern))
		if len(paths) == 0 {
			t.Fatalf("%s: no file, %v", pattern, err)
		}
		for _, path := range paths {
			b, err := os.ReadFile(path)
			Check(t, "read", err)
			if len(b) > at {
				b[at] ^= 1
			}
			Check(t, "damage", os.WriteFile(path, b, 0o600))
		}
	}
}

func TestStart_RewritesDamagedFiles(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	Check(t, "limit", b.Dir.WriteFile(b.Conf.WALLimitPath(), []byte("max_wal_size = 32MB\n")))
	Check(t, "stop", b.StopImmediate(ctx))
	rewritten := []string{"postgres/*.conf", "postgres/*pgpass", "postgres/tls-*", "pgdata/postgresql.auto.conf"}
	flip(t, b, 0, rewritten...)
	flip(t, b, 1, "pgdata/PG_VERSION", "pgdata/base/1/PG_VERSION", "pgdata/postmaster.*",
		"pgdata/global/pg_internal.init", "postgres/lock", "postgres.log")
	Check(t, "start", b.Start(ctx, nil))

	flip(t, b, 0, "postgres/p*.conf", "postgres/*pgpass", "postgres/tls-*")
	Check(t, "follow", b.Follow(ctx))
	a.SQL(ctx, `CREATE TABLE t ()`) // it waits for the standby
}

// The agent clones after these errors, but waits or writes WAL after the others.
func TestStart_BlamesDamagedData(t *testing.T) {
	ctx := Context(t)
	for file, at := range map[string]int{
		"pgdata/global/pg_control":      31, // the time, on which pg_controldata may crash
		"pgdata/global/pg_filenode.map": 20,
		"pgdata/pg_replslot/*/state":    20,
		"pgdata/pg_wal/*.history":       1,
		"postgres/data.json":            30,
	} {
		n := NewNode(t, testenv.Port(t), 1).WithData(ctx)
		n.StartPrimary(ctx, 1)
		Check(t, "stop", n.StopImmediate(ctx))
		flip(t, n, at, file)
		err := n.Start(ctx, nil)
		for _, other := range []error{
			nil, postgres.ErrPrograms, postgres.ErrOtherMajor, postgres.ErrSettings, postgres.ErrNoResources,
			postgres.ErrSnapshotPending,
		} {
			if errors.Is(err, other) {
				t.Errorf("%s: %v", file, err)
			}
		}
		if _, err := n.Inspect(ctx); err != nil {
			t.Errorf("%s: %v", file, err)
		}
	}
}
