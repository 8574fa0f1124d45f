package alarm

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/internal/record"
	"kineshim/status/healthtest"
)

// diskAlarm is a Notifier with real channels and a full disk, on the test's clock.
type diskAlarm struct {
	*Notifier
	t   *testing.T
	now time.Time
}

func newDiskAlarm(t *testing.T, a config.Alarms) *diskAlarm {
	full := View{Record: &record.Record{}, Report: health.Report{healthtest.FullDisk("a")}}
	c := &diskAlarm{t: t, now: anyTime, Notifier: New(Config{
		Settings: a, Self: record.Member{Name: "a"}, File: filepath.Join(t.TempDir(), "alarms.json"),
		See: func() (View, bool) { return full, true }, Log: slog.New(slog.DiscardHandler),
	})}
	c.load(c.now)
	return c
}

func (c *diskAlarm) pass(d time.Duration) {
	for end := c.now.Add(d); c.now.Before(end); c.now = c.now.Add(10 * time.Second) {
		c.step(c.t.Context(), c.now)
	}
}

func TestNotifier_HonorsRetryAfter(t *testing.T) {
	var requests atomic.Int32
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1) == 1 {
			w.Header().Set("Retry-After", "600")
			w.WriteHeader(http.StatusTooManyRequests)
		}
	}))
	defer s.Close()
	c := newDiskAlarm(t, config.Alarms{Webhooks: []config.AlarmWebhook{{URL: s.URL}}})
	c.pass(healthcode.Lookup(healthcode.DiskTrouble).Grace + 600*time.Second)
	if n := requests.Load(); n != 1 || len(c.Failures()) != 1 || c.Channels()[0].LastFailure.IsZero() {
		t.Errorf("before the delay is over: %d requests, failures %v", n, c.Failures())
	}
	c.pass(time.Minute)
	m := c.Channels()[0]
	if n := requests.Load(); n != 2 || len(c.Failures()) != 0 || !m.LastFailure.IsZero() || m.Failures != 1 {
		t.Errorf("afterwards: %d requests, failures %v, metrics %+v", n, c.Failures(), m)
	}
}

func TestNotifier_FailuresContainNoSecrets(t *testing.T) {
	echo := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		echo := fmt.Sprint("Cannot POST ", r.URL, r.Header["Authorization"], r.Header["X-Gotify-Key"])
		http.Error(w, echo, http.StatusUnauthorized)
	}))
	defer echo.Close()
	secret := secretFile(t, "sesame")
	c := newDiskAlarm(t, config.Alarms{
		Webhooks: []config.AlarmWebhook{
			{Service: "slack", URLFile: secretFile(t, echo.URL+"/services/sesame?key=sesame2")},
			{Service: "telegram", URL: echo.URL, TokenFile: secret, Chat: "1"},
			{Service: "gotify", URL: echo.URL, TokenFile: secret},
			{Service: "ntfy", URL: echo.URL + "/topic", User: "me", PasswordFile: secret},
		},
		Command: []string{"/bin/sh", "-c", "echo sesame; exit 1"},
	})
	results, err := c.Try(t.Context())
	if err != nil || len(c.Failures()) != 5 {
		t.Fatalf("%v, failures %v", err, c.Failures())
	}
	shown := fmt.Sprint(c.Failures(), c.Channels(), string(c.Answer()), results[:4])
	if strings.Contains(shown, "sesame") || strings.Contains(shown, basicAuth("me", "sesame")) {
		t.Errorf("a secret in %s", shown)
	}
	first := Delivery(c.cfg.Self, c.Failures()).Params.(observed.FailingChannels).Channels[0]
	if first.Target != "slack" || first.Key != "webhooks.0" ||
		!strings.Contains(c.Failures()[0].Error, "401 Unauthorized") ||
		!strings.Contains(results[0].Err.Error(), "Cannot POST") {
		t.Errorf("the cause is missing in %s", shown)
	}
}

// a fails to deliver and b takes over, so a has no alarm left to retry.
func TestNotifier_FailureIsSharedSurvivesRestartAndClears(t *testing.T) {
	w := newWorld(t, "ab")
	a, b := w.members["a"], w.members["b"]
	seenByB := func() []Failure { return b.ask()[0].Failures() }
	a.offline, w.armed = true, false
	w.pass(20 * time.Minute)
	w.expect("b not_armed wrong")
	a.start(a.cfg.File)
	if f := seenByB(); len(f) != 1 || f[0].Member.Name != "a" || f[0].Error != "no network" {
		t.Fatalf("after a restart of a: %v", f)
	}
	w.pass(time.Minute)
	a.offline = false
	w.pass(maxProbeDelay)
	w.expect("a test news")
	if f := seenByB(); len(f) != 0 {
		t.Errorf("after the repair: %v", f)
	}
}

func TestNotifier_FailureClearsSoonAfterNetworkReturns(t *testing.T) {
	for _, unplugged := range []time.Duration{4 * time.Minute, 45 * time.Minute} {
		w := newWorld(t, "ab")
		b := w.members["b"]
		b.isolated, b.offline, w.armed = true, true, false
		w.pass(unplugged)
		if len(b.Failures()) == 0 {
			t.Fatalf("unplugged for %v: no delivery has failed", unplugged)
		}

		b.isolated, b.offline, w.armed = false, false, true
		w.pass(time.Minute)
		if f := b.Failures(); len(f) != 0 {
			t.Errorf("a minute after being unplugged for %v: %v", unplugged, f)
		}
	}
}

func TestTarget_ReconnectionHonorsRetryAfter(t *testing.T) {
	var x target
	x.record(&deliveryError{retryAfter: time.Hour}, anyTime)
	if x.retrySoon(anyTime); !x.retryAt.Equal(anyTime.Add(time.Hour)) {
		t.Errorf("retryAt = %v, want an hour after %v", x.retryAt, anyTime)
	}
}

func TestNotifier_SuccessfulTestClearsFailure(t *testing.T) {
	a := newWorld(t, "a").members["a"]
	for _, a.offline = range []bool{true, false} {
		if _, err := a.Try(t.Context()); err != nil || (len(a.Failures()) == 1) != a.offline {
			t.Errorf("offline %v: %v, failures %v", a.offline, err, a.Failures())
		}
	}
}

func TestAnswer_ManyFailuresFit(t *testing.T) {
	for _, cluster := range []*ClusterState{nil, {Serving: true}} {
		a := Answer{Cluster: cluster, Able: true}
		for range 22 {
			a.Failures = append(a.Failures, Failure{Since: anyTime, Error: strings.Repeat("x", maxFailureText)})
		}
		var got Answer
		b := a.encode()
		if err := json.Unmarshal(b, &got); err != nil || len(b) > maxAnswer || len(got.Failures) < 3 ||
			fmt.Sprint(got.Cluster) != fmt.Sprint(cluster) {
			t.Errorf("%v, %d bytes: %s", err, len(b), b)
		}
	}
}
