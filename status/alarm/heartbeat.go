package alarm

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/timers"
)

const (
	heartbeatName = "heartbeat"
	// recheckAvailability is the delay after a heartbeat was withheld. It is short, so that a
	// failover at that moment doesn't cost a whole interval.
	recheckAvailability = 5 * time.Second
)

var errUnavailable = errors.New("not sent, because the datastore is unavailable and a heartbeat would hide that")

// Heartbeat requests a URL regularly while the datastore is available. The service behind the URL
// alerts when the requests stop. Every member that has one sends it, without coordination: a
// duplicate is harmless, and the loss of one member leaves no gap.
type Heartbeat struct {
	interval  time.Duration
	ping      func(context.Context) error
	available func() bool
	log       *slog.Logger
	// running is a semaphore for Run.
	running chan struct{}

	mu         sync.Mutex // guards deliveries
	deliveries deliveries
}

// NewHeartbeat returns nil if no heartbeat is configured.
func NewHeartbeat(a config.Alarms, available func() bool, log *slog.Logger) *Heartbeat {
	if !a.Heartbeat.Enabled() {
		return nil
	}
	return &Heartbeat{
		interval: cmp.Or(a.Heartbeat.Interval, config.DefaultHeartbeatInterval),
		ping:     webhook{a.Heartbeat.Webhook(), a.CAFile}.ping, available: available, log: log,
		running: make(chan struct{}, 1),
	}
}

// Run sends heartbeats until ctx is canceled. On a nil Heartbeat, it returns at once. Of several
// concurrent calls, only one sends, so the notifiers of a witness can share a Heartbeat.
func (h *Heartbeat) Run(ctx context.Context) {
	if h == nil {
		return
	}
	select {
	case h.running <- struct{}{}:
		defer func() { <-h.running }()
	case <-ctx.Done():
		return
	}
	for {
		start := time.Now()
		var delay time.Duration
		switch err := h.beat(ctx); {
		case err == nil:
			delay = h.interval - time.Since(start)
		case errors.Is(err, errUnavailable):
			delay = min(h.interval, recheckAvailability)
		default:
			delay = max(min(h.interval, minRetryDelay), asDeliveryError(err).retryAfter)
		}
		if !timers.Sleep(ctx, delay) {
			return
		}
	}
}

// beat sends one heartbeat if the datastore is available, and records the outcome.
func (h *Heartbeat) beat(ctx context.Context) error {
	if !h.available() {
		return errUnavailable
	}
	limited, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	err := h.ping(limited)
	if err != nil && ctx.Err() != nil { // a shutdown says nothing about the channel
		return err
	}
	h.mu.Lock()
	wasFailing := h.deliveries.failing()
	h.deliveries.record(err, time.Now())
	h.mu.Unlock()
	switch {
	case err != nil && !wasFailing:
		h.log.Warn("heartbeat failed; retrying", "error", err)
	case err == nil && wasFailing:
		h.log.Info("heartbeat works again")
	}
	return err
}

func (h *Heartbeat) state() channelState {
	h.mu.Lock()
	defer h.mu.Unlock()
	return channelState{heartbeatName, heartbeatName, h.deliveries}
}

// ping uses GET, the only method that all versions of Uptime Kuma accept.
func (w webhook) ping(ctx context.Context) error {
	u, _, err := w.secrets()
	if err != nil {
		return err
	}
	body, err := w.do(ctx, request{method: http.MethodGet, url: u.String()})
	if bytes.HasPrefix(body, []byte("OK (not found)")) { // Healthchecks sends this with status 200
		return errors.New("the server has no check with this URL")
	}
	return redact(err, urlSecrets(u))
}
