package alarm

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/status/healthtest"
)

// sharedHost adds the host's notifier to a world's witness. The cluster has the second of its two channels too.
type sharedHost struct {
	*world
	notifier *Notifier
	mu       sync.Mutex // guards received during a step
	received []string
}

func (h *sharedHost) restart() {
	witness := h.members["w"]
	service := NewHostService(Config{
		Self: witness.self, File: filepath.Join(filepath.Dir(witness.cfg.File), "host"), See: witness.update,
		Log: slog.New(slog.DiscardHandler),
	})
	hooks := []config.AlarmWebhook{{URL: "https://example.org/office"}, {URL: "https://example.org/both"}}
	service.ConfigureHost(config.Alarms{Webhooks: hooks}, config.Alarms{Webhooks: hooks[1:]})

	h.notifier = service.current.Load()
	for i, name := range []string{"office", "both"} {
		h.notifier.targets[i].send = func(_ context.Context, m Message) error {
			h.mu.Lock()
			defer h.mu.Unlock()
			h.received = append(h.received, fmt.Sprintf("%s %s %s", name, m.Kind, m.State))
			return nil
		}
	}
	h.notifier.journal.load("", h.now)
	h.notifier.load(h.now)
}

// receives lets ten minutes pass, with a restart, and compares what the host's notifier has sent.
func (h *sharedHost) receives(want ...string) {
	h.t.Helper()
	for i := range 60 {
		if i%50 == 0 {
			h.restart()
		}
		h.pass(10 * time.Second)
		h.notifier.step(h.t.Context(), h.now)
	}

	slices.Sort(h.received)
	if !slices.Equal(h.received, want) {
		h.t.Errorf("the host received %q; want %q", h.received, want)
	}
	h.received = nil
}

func TestHost_UnreachableSiteIsReportedOncePerDestination(t *testing.T) {
	h := &sharedHost{world: newWorld(t, "abw")}
	h.receives()

	h.members["w"].isolated = true
	h.receives("office nobody_serves wrong")
	h.expect("w nobody_serves wrong")

	h.members["w"].isolated = false
	h.receives("office nobody_serves well")
}

func TestHost_IsNotifiedOfAnOutageThatAServerReports(t *testing.T) {
	h := &sharedHost{world: newWorld(t, "abw")}
	h.members["a"].serves = false
	h.receives("office nobody_serves wrong")
	h.expect("a nobody_serves wrong")
}

func TestHost_IsNotNotifiedOfASitesOtherProblems(t *testing.T) {
	h := &sharedHost{world: newWorld(t, "abw")}
	h.receives()

	h.kill("a")
	h.members["b"].disk = true
	h.receives()
}

func TestHost_IsNotifiedOfItsDiskAndOfAStoppedVoter(t *testing.T) {
	h := &sharedHost{world: newWorld(t, "abw")}
	witness := h.members["w"]
	witness.disk = true
	h.receives("office disk wrong")

	witness.data = []health.Condition{health.Fail(healthcode.MemberExcluded, "w", nil).Say("It doesn't vote.")}
	h.receives("both not_armed wrong", "office not_armed wrong")

	witness.data = nil
	h.receives("both not_armed well", "office not_armed well")
}

func TestHost_WithoutARecordOnlyAStoppedVoterIsReported(t *testing.T) {
	h := &sharedHost{world: newWorld(t, "abw")}
	h.rec.Epoch = 0
	h.members["a"].serves = false
	h.receives()

	h.members["w"].data = []health.Condition{health.Fail(healthcode.MemberExcluded, "w", nil).Say("It doesn't vote.")}
	h.receives("both not_armed wrong", "office not_armed wrong")
}

func TestHost_ChannelsThatTheServersLackHearOfAnOutageOnce(t *testing.T) {
	w := newWorld(t, "abw")
	witness := w.members["w"]
	witness.cfg.UsesHostChannels = func() bool { return true }

	var got []string
	office := &target{name: "office", send: func(_ context.Context, m Message) error {
		got = append(got, fmt.Sprintf("%s %s", m.Kind, m.State))
		return nil
	}}
	witness.targets = append(witness.targets, office)
	witness.load(w.now)
	office.id = "office"

	for _, serves := range []bool{false, true} {
		w.members["a"].serves = serves
		w.pass(10 * time.Minute)
	}
	w.expect("a nobody_serves wrong", "a nobody_serves well")
	if want := []string{"nobody_serves wrong", "nobody_serves well"}; !slices.Equal(got, want) {
		t.Errorf("the office received %q; want %q", got, want)
	}
}

func TestHost_UnsupportedDiskTroubleNeitherOpensNorClosesAnAlarm(t *testing.T) {
	h := &sharedHost{world: newWorld(t, "abw")}
	witness := h.members["w"]
	witness.data = []health.Condition{healthtest.FullDisk("w")}
	witness.data[0].Unsupported = true
	h.receives()

	witness.data[0].Unsupported = false
	h.receives("office disk wrong")
	witness.data[0].Unsupported = true
	h.receives()
	witness.data = nil
	h.receives("office disk well")
}
