package apibalancer

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// A warning that clients can trigger is logged once, and then once a minute.
func TestBalancer_RateLimitsWarnings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		b, err := New(Config{Servers: []string{"127.0.0.1:1"}, MaxConnections: 1,
			Log: slog.New(slog.NewTextHandler(&log, nil))})
		if err != nil {
			t.Fatal(err)
		}
		for range 100 {
			b.warnLimited("too many", "limit", 1)
		}
		time.Sleep(time.Minute) // on the synctest clock
		b.warnLimited("too many", "limit", 1)
		if n := strings.Count(log.String(), "\n"); n != 2 || !strings.Contains(log.String(), "suppressed=99") {
			t.Errorf("%d lines:\n%s", n, &log)
		}
	})
}

func TestBalancer_WarnsOnlyOfServersThatHaveBeenReady(t *testing.T) {
	for _, wasReady := range []bool{false, true} {
		var log bytes.Buffer
		b, err := New(Config{Servers: []string{"127.0.0.1:1"}, MaxConnections: 1,
			Log: slog.New(slog.NewTextHandler(&log, nil))})
		if err != nil {
			t.Fatal(err)
		}
		b.servers[0].wasReady = wasReady
		b.servers[0].connect = func(context.Context, *net.Dialer, string) (net.Conn, error) {
			return nil, syscall.ECONNREFUSED
		}
		client, _ := net.Pipe()
		b.serve(t.Context(), client)
		if warns := strings.Contains(log.String(), "level=WARN"); warns != wasReady {
			t.Errorf("it has been ready: %v; log:\n%s", wasReady, &log)
		}
	}
}
