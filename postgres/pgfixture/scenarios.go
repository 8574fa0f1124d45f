package pgfixture

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"testing"

	"kineshim/postgres"
)

// CanceledContext returns a canceled context.
func CanceledContext() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

func WithSettings(settings map[string]string) func(*postgres.Config) {
	return func(c *postgres.Config) { c.Settings = settings }
}

// FakeBinDir returns a directory with programs that only print their version.
func FakeBinDir(t *testing.T, major int, programs ...string) string {
	t.Helper()
	dir := t.TempDir()
	Check(t, "chmod", os.Chmod(filepath.Dir(dir), 0o755)) // any user may run them
	for _, name := range programs {
		script := fmt.Sprintf("#!/bin/sh\necho '%s (PostgreSQL) %d.3 (Debian)'\n", name, major)
		if err := os.WriteFile(filepath.Join(dir, name), []byte(script), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// TailSegment is the size of WAL files in these tests.
const TailSegment = 1 << 20

// OnFullDisk calls f while this process can write only half a TailSegment to each file.
func OnFullDisk(t *testing.T, f func()) {
	t.Helper()
	signal.Ignore(syscall.SIGXFSZ)
	defer signal.Reset(syscall.SIGXFSZ)
	var was syscall.Rlimit
	Check(t, "limit", syscall.Getrlimit(syscall.RLIMIT_FSIZE, &was))
	Check(t, "limit", syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: TailSegment / 2, Max: was.Max}))
	defer syscall.Setrlimit(syscall.RLIMIT_FSIZE, &was)
	f()
}

// FailOverWithTail makes b the primary of epoch 2, while a, which is stopped, has a row that b
// lacks.
func FailOverWithTail(t *testing.T, ctx context.Context, a, b *Node) {
	t.Helper()
	a.SQL(ctx, `CREATE TABLE t (n int); INSERT INTO t VALUES (1)`)
	// The sender and not the receiver, because whatever has been sent arrives, however late.
	FreezeProcess(t, a.Backend(ctx, "walsender"))
	commit := a.Background(ctx, `INSERT INTO t SELECT 2 FROM generate_series(1, 10000)`)
	a.AwaitWaitingCommit(ctx)
	Check(t, "stop a", a.StopImmediate(ctx))
	if err := MustReturn(t, ctx, commit); err == nil {
		t.Fatal("the tail was acknowledged")
	}
	b.MakePrimary(ctx, 2)
	b.SQL(ctx, `INSERT INTO t VALUES (3)`)
}

// CheckRejoined checks that a follows b and has all its rows, and that commits wait for it.
func CheckRejoined(t *testing.T, ctx context.Context, a, b *Node) {
	t.Helper()
	a.AwaitStreaming(ctx)
	Check(t, "disconnect solo", b.DisconnectSolo(ctx))
	lsn, err := b.ProveSync(ctx)
	Check(t, "prove synchronous", err)
	a.AwaitReplayed(ctx, lsn)
	const query = `SELECT string_agg(n::text, ',' ORDER BY n) FROM t`
	if got := a.Value(ctx, query); got != "1,3" {
		t.Errorf("the old primary has rows %.40q, want 1,3", got)
	}
}
