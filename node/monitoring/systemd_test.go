package monitoring

import (
	"context"
	"log/slog"
	"net"
	"path/filepath"
	"testing"
	"time"

	"kineshim/internal/process/service"
)

// systemdSocket returns a notifier with a WatchdogSec of one minute, and systemd's end of its
// socket.
func systemdSocket(t *testing.T) (*service.Notifier, *net.UnixConn) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "notify")
	ln, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	t.Setenv("NOTIFY_SOCKET", path)
	t.Setenv("WATCHDOG_USEC", "60000000")
	systemd := service.NewNotifier(slog.New(slog.DiscardHandler))
	t.Cleanup(systemd.Close)
	return systemd, ln
}

// signs counts the watchdog pings that have arrived.
func signs(t *testing.T, ln *net.UnixConn) int {
	t.Helper()
	const end = "end of the signs"
	if _, err := ln.WriteTo([]byte(end), ln.LocalAddr()); err != nil {
		t.Fatal(err)
	}
	for n, b := 0, make([]byte, 100); ; n++ {
		size, err := ln.Read(b)
		if err != nil {
			t.Fatal(err)
		}
		if string(b[:size]) == end {
			return n
		}
	}
}

func TestLiveness_NoPingWhileRaftIsStalled(t *testing.T) {
	systemd, ln := systemdSocket(t)
	l := NewLiveness(systemd)
	long := time.Now().Add(-time.Minute)
	l.raftSeen.Store(&long)
	l.AgentAlive()
	if n := signs(t, ln); n != 0 {
		t.Errorf("%d signs although Raft's loop has stood still for a minute", n)
	}
	ctx, cancel := context.WithCancel(t.Context())
	if err := l.WatchRaft(ctx, func(context.Context) error { cancel(); return nil }); err != nil {
		t.Fatal(err)
	}
	l.AgentAlive()
	if n := signs(t, ln); n != 1 {
		t.Errorf("%d signs after Raft's loop has turned", n)
	}
}
