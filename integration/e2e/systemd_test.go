package e2e

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kineshim/integration/harness/cluster"
)

// systemd receives a node's notifications, as systemd does.
type systemd struct {
	t    *testing.T
	said chan string
}

// maxNotifications exceeds the number of notifications in a test. Further ones would be lost, as with
// systemd.
const maxNotifications = 10000

func newSystemd(t *testing.T) (s systemd, env []string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "notify")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	must(t, err)
	must(t, os.Chmod(path, 0o666)) // a data node runs as another user
	s = systemd{t, make(chan string, maxNotifications)}
	done := make(chan struct{})
	go func() {
		defer close(done)
		b := make([]byte, 4096)
		for {
			n, err := conn.Read(b)
			if err != nil {
				return
			}
			select {
			case s.said <- string(b[:n]):
			default:
			}
		}
	}()
	t.Cleanup(func() { conn.Close(); <-done })
	return s, []string{"NOTIFY_SOCKET=" + path, "WATCHDOG_USEC=2000000"}
}

// hears waits for a notification that contains the text.
func (s systemd) hears(text string) {
	s.t.Helper()
	var all []string
	within := time.After(armWithin)
	for {
		select {
		case said := <-s.said:
			if all = append(all, said); strings.Contains(said, text) {
				return
			}
		case <-within:
			s.t.Fatalf("no notification %q; got %q", text, all)
		}
	}
}

// supervised are a data node, A, and the witness, which run as services of systemd.
type supervised struct{ node, witness systemd }

func newSupervised(t *testing.T) (s supervised, env map[string][]string) {
	t.Helper()
	env = map[string][]string{}
	s.node, env[cluster.A] = newSystemd(t)
	s.witness, env[cluster.Witness] = newSystemd(t)
	return s, env
}

// start expects the notifications from the first start until failover is armed.
func (s supervised) start(ctx context.Context, t *testing.T, r *rig) {
	t.Helper()
	must(t, r.StartAll(ctx))
	s.witness.hears("READY=1")
	s.witness.hears("votes in 1 cluster")
	s.witness.hears("WATCHDOG=1")
	s.node.hears("READY=1")
	s.node.hears("STATUS=DATASTORE UNAVAILABLE")
	must(t, r.WaitArmed(ctx))
	s.node.hears("is the primary. Automatic failover is armed")
	for range 3 {
		s.node.hears("WATCHDOG=1")
	}
}

// stop expects the notifications when both stop.
func (s supervised) stop(t *testing.T, r *rig) {
	t.Helper()
	must(t, r.Stop(t.Context(), cluster.A))
	s.node.hears("WATCHDOG_USEC=") // no loop runs while it stops
	s.node.hears("STOPPING=1\nEXTEND_TIMEOUT_USEC=")
	must(t, r.Stop(t.Context(), cluster.Witness))
	s.witness.hears("STOPPING=1")
}
