package forward

import (
	"net"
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
