package forward

import (
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kineshim/kineshim/waitqueue"
	"kineshim/testkit/testenv"
)

// Requests wait for a node that comes back, so it must be redialed quickly however long it was
// down. The timeout allows for a busy machine.
func TestForwarder_RedialsQuickly(t *testing.T) {
	target := testenv.Address(t)
	var c Forwarder
	t.Cleanup(func() { c.Close() })
	const away = time.Second // long enough to reach the maximum backoff
	for end := time.Now().Add(away); time.Now().Before(end); time.Sleep(waitqueue.PollInterval) {
		if c.Reachable(target) {
			t.Fatal("reachable without a listener")
		}
	}
	l, err := net.Listen("tcp", target)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	began := time.Now()
	if err := l.(*net.TCPListener).SetDeadline(began.Add(10 * maxRedialDelay)); err != nil {
		t.Fatal(err)
	}
	conn, err := l.Accept()
	if err != nil {
		t.Fatalf("not tried again within %s: %v", time.Since(began), err)
	}
	conn.Close()
}

// gRPC's ResetConnectBackoff iterates over a map that a running connection attempt may write to
// (v1.85.0), which crashes the process.
func TestResetConnectBackoff_NeverCalled(t *testing.T) {
	files := 0
	err := filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		b, err := os.ReadFile(path)
		files++
		if strings.Contains(string(b), ".ResetConnectBackoff(") {
			t.Errorf("%s calls ResetConnectBackoff", path)
		}
		return err
	})
	if err != nil || files < 100 {
		t.Errorf("%d files: %v", files, err)
	}
}
