package pgfixture

import (
	"context"
	"io"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// TempDir creates a directory that PostgreSQL's user can enter, unlike the parents of t.TempDir.
func TempDir(t *testing.T) string {
	t.Helper()
	dir, err := makeTempDir()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

func makeTempDir() (string, error) {
	dir, err := os.MkdirTemp("/tmp", "ks-pg-")
	if err != nil {
		return "", err
	}
	return dir, os.Chmod(dir, 0o755)
}

// parallelTests contains the tests that run in parallel.
var parallelTests sync.Map

// Context returns a context that is canceled when the test ends, or after Timeout.
//
// It also lets the test run in parallel with others: each has its own servers and directories, and
// mostly waits for them and for the disk. Subtests stay in order.
func Context(t *testing.T) context.Context {
	t.Helper()
	if _, again := parallelTests.LoadOrStore(t.Name(), true); !again && !strings.Contains(t.Name(), "/") {
		t.Parallel()
	}
	ctx, cancel := context.WithTimeout(t.Context(), Timeout)
	t.Cleanup(cancel)
	return ctx
}

// Within returns a context for something that should finish soon, or that must not happen within
// that time.
func Within(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func Check(t *testing.T, what string, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

func Value(t *testing.T, ctx context.Context, conn *pgconn.PgConn, query string) string {
	t.Helper()
	results, err := conn.Exec(ctx, query).ReadAll()
	Check(t, query, err)
	if len(results) != 1 || len(results[0].Rows) != 1 {
		t.Fatalf("%s: not one row", query)
	}
	return string(results[0].Rows[0][0])
}

// MustWait fails the test if a result arrives before the condition that ends the wait is true.
func MustWait(t *testing.T, result <-chan error, d time.Duration) {
	t.Helper()
	select {
	case err := <-result:
		t.Fatalf("it returned %v, but should wait", err)
	case <-time.After(d):
	}
}

func MustReturn(t *testing.T, ctx context.Context, result <-chan error) error {
	t.Helper()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		t.Fatal("it did not return")
		return nil
	}
}

func ReadAll(t *testing.T, path string) string {
	t.Helper()
	f, err := os.Open(path)
	Check(t, "open", err)
	defer f.Close()
	b, err := io.ReadAll(f)
	Check(t, "read", err)
	return strings.TrimSpace(string(b))
}

// FreezeProcess stops a process (SIGSTOP) and returns a function that continues it, as the end of
// the test does too.
func FreezeProcess(t *testing.T, pid int) (thaw func()) {
	t.Helper()
	Check(t, "SIGSTOP", syscall.Kill(pid, syscall.SIGSTOP))
	thaw = sync.OnceFunc(func() { syscall.Kill(pid, syscall.SIGCONT) })
	t.Cleanup(thaw)
	return thaw
}

// LogBuffer is a buffer for a log.
type LogBuffer struct {
	mu  sync.Mutex
	buf strings.Builder
}

func (b *LogBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *LogBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}
