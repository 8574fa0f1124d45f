package alarm

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/status/healthtest"
)

func TestHeartbeat_Schedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		second := func() int { return int(time.Since(start).Seconds()) }
		available := func() bool { return second() < 100 || second() > 200 }
		settings := config.Alarms{Heartbeat: config.AlarmHeartbeat{URL: "https://example.org"}}
		h := NewHeartbeat(settings, available, slog.New(slog.DiscardHandler))
		var sent []int
		h.ping = func(context.Context) error {
			sent = append(sent, second())
			return map[int]error{265: errors.New("down"), 295: &deliveryError{retryAfter: 100 * time.Second}}[second()]
		}
		ctx, cancel := context.WithTimeout(t.Context(), 460*time.Second)
		defer cancel()
		h.Run(ctx)
		if want := []int{0, 60, 205, 265, 295, 395, 455}; !slices.Equal(sent, want) {
			t.Errorf("sent at %v, want %v", sent, want)
		}
		if s := h.state(); s.failing() || s.total != 2 {
			t.Errorf("%+v", s)
		}
	})
}

func TestHeartbeat_Try(t *testing.T) {
	const uri = "/api/push/sesame?status=up&msg=OK&ping="
	serving := healthtest.Datastore(true, true)
	stalled := append(health.Report{health.Fail(health.WritesStalled, "", nil).Say("Writes hang.")}, serving...)
	for _, c := range []struct {
		cluster    health.Report
		status     int
		body, want string
	}{
		{serving, 200, `{"ok":true}`, "<nil>"},
		{serving, 200, "OK (rate limited)", "<nil>"}, // other members' pings have arrived
		{serving, 200, "OK (not found)", "no check with this URL"},
		{serving, 404, "no monitor sesame", "404 Not Found: no monitor ***"},
		{stalled, 0, "", "unavailable"},
		{healthtest.Datastore(false, false), 0, "", "unavailable"},
		{nil, 0, "", "unavailable"},
	} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if c.status == 0 || r.Method != http.MethodGet || r.RequestURI != uri {
				t.Errorf("%+v: unexpected %s %s", c, r.Method, r.RequestURI)
				return
			}
			w.WriteHeader(c.status)
			fmt.Fprint(w, c.body)
		}))
		settings := config.Alarms{Heartbeat: config.AlarmHeartbeat{URLFile: secretFile(t, s.URL+uri)}}
		heartbeat := NewHeartbeat(settings, c.cluster.Available, slog.New(slog.DiscardHandler))
		notifier := New(Config{Heartbeat: heartbeat})
		all, err := notifier.Try(t.Context())
		s.Close()
		if err != nil || len(all) != 1 || !strings.Contains(fmt.Sprint(all[0].Err), c.want) {
			t.Fatalf("%+v: %v, %v", c, all, err)
		}
		if failed := c.status != 0 && all[0].Err != nil; (len(notifier.Failures()) == 1) != failed {
			t.Errorf("%+v: failures %v", c, notifier.Failures())
		}
	}
}

func TestHeartbeat_SharedByTwoRunsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		settings := config.Alarms{Heartbeat: config.AlarmHeartbeat{URL: "https://example.org"}}
		h := NewHeartbeat(settings, func() bool { return true }, slog.New(slog.DiscardHandler))
		sent := 0
		h.ping = func(context.Context) error { sent++; return nil }
		ctx, cancel := context.WithTimeout(t.Context(), 150*time.Second)
		defer cancel()
		go h.Run(ctx)
		h.Run(ctx)
		if synctest.Wait(); sent != 3 {
			t.Errorf("sent %d heartbeats in 150 s, want 3", sent)
		}
	})
}
