package pgproxy

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestRelay_HangupIsNoWarning(t *testing.T) {
	for cause, level := range map[error]string{syscall.ECONNRESET: "INFO", errors.New("bad certificate"): "WARN"} {
		var log bytes.Buffer
		r, err := New(Config{Gate: &fakeGate{}, Socket: "/nowhere", MaxConnections: 1,
			Log: slog.New(slog.NewTextHandler(&log, nil))})
		if err != nil {
			t.Fatal(err)
		}
		r.refused(&net.TCPAddr{IP: net.IPv4(192, 0, 2, 7)}, fmt.Errorf("TLS: %w", cause))
		if !strings.Contains(log.String(), "level="+level) {
			t.Errorf("%v: %s", cause, &log)
		}
	}
}

// Repeated refusals are logged once, and then once a minute.
func TestRelay_RateLimitsRefusalLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		r, err := New(Config{Gate: &fakeGate{}, Socket: "/nowhere", MaxConnections: 1,
			Log: slog.New(slog.NewTextHandler(&log, nil))})
		if err != nil {
			t.Fatal(err)
		}
		for i := range 100 {
			r.refused(&net.TCPAddr{IP: net.IPv4(192, 0, 2, 7), Port: i}, errors.New("no such user"))
			r.warnLimited("too many", "limit", 1)
		}
		if n := strings.Count(log.String(), "\n"); n != 2 {
			t.Errorf("%d lines:\n%s", n, &log)
		}
		log.Reset()
		r.refused(&net.TCPAddr{IP: net.IPv4(192, 0, 2, 8), Port: 1}, errors.New(strings.Repeat("of his own words ", 10_000)))
		if n := log.Len(); n < reasonMax || n > 2*reasonMax {
			t.Errorf("a long reason is logged with %d bytes", n)
		}
		log.Reset()
		time.Sleep(time.Minute) // on the synctest clock
		r.refused(&net.TCPAddr{IP: net.IPv4(192, 0, 2, 7), Port: 1}, errors.New("no such user"))
		r.warnLimited("too many", "limit", 1)
		if n := strings.Count(log.String(), "suppressed=99"); n != 2 {
			t.Errorf("a minute later:\n%s", &log)
		}
	})
}
