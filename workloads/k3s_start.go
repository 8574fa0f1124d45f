package workloads

import (
	"context"
	"slices"
	"time"

	"kineshim/internal/timers"
)

const (
	// k3sStartsWithin is how long the advice is to wait for the k3s of a server that has returned.
	k3sStartsWithin = 2 * time.Minute
	// slowK3sStart replaces it for a Node's first start, and while systemd says that k3s is starting. Its unit
	// has no timeout, so a start that hangs would otherwise be awaited forever.
	slowK3sStart = 10 * time.Minute
	// unitEvery is how often systemd is asked while k3s doesn't work.
	unitEvery = 5 * time.Second
)

// followK3sUnit maintains unitStartingSince. It only affects advice, so it stays out of the passes' way.
func (m *Manager) followK3sUnit(ctx context.Context) {
	for timers.Sleep(ctx, timers.Align(unitEvery)) {
		s := m.standpoint()
		works := s.failure == nil && slices.Contains(s.ready, s.self)
		starting := m.Enabled() && !works && m.cfg.K3sIsStarting(ctx)

		m.mu.Lock()
		if !starting {
			m.unitStartingSince = time.Time{}
		} else if m.unitStartingSince.IsZero() {
			m.unitStartingSince = time.Now()
		}
		m.mu.Unlock()
	}
}

// k3sIsStarting reports whether a server that can't run pods is likely to do so soon, without help.
func (s standpoint) k3sIsStarting(server string) bool {
	hasReturned := slices.Contains(s.absent, server) && time.Since(s.peerSince) < k3sStartsWithin
	isJoining := slices.Contains(s.joining, server)
	if server == s.self {
		return hasReturned || isJoining || s.booting || s.unitStarting
	}
	return !s.silent && (hasReturned || isJoining || s.rebooting)
}
