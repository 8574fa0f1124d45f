package workloads

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"kineshim/internal/timers"
	"kineshim/workloads/liveness"
)

// observeEvery is the shortest time between two observations of the other machine.
const observeEvery = 500 * time.Millisecond

// incident is what this process knows about one silence of the other machine.
type incident struct {
	// heard identifies the incident: it is when the machine was last heard.
	heard time.Time
	// proof says how the machine is known to be off; "" if it isn't.
	proof string
	// readOff means that the power switch has reported off, and switchedOn that an operator has switched it on.
	readOff, switchedOn bool
	// switchProblem is why the power switch gave no proof when it was last used, at switchedAt.
	switchProblem error
	switchedAt    time.Time
	// spared is why the power is left on; "": nothing stands in the way.
	spared string
}

// current returns the verdict and the incident. Any sign of life ends an incident, with its proof.
func (m *Manager) current() (liveness.Verdict, incident) {
	s := m.cfg.Settings()
	m.mu.Lock()
	defer m.mu.Unlock()
	v := m.verdictLocked(s.MoveAfter, s.HoldOff)
	if !m.incident.heard.Equal(v.Heard) {
		m.incident = incident{heard: v.Heard}
	}
	return v, m.incident
}

func (m *Manager) verdictLocked(after, holdOff time.Duration) liveness.Verdict {
	now := time.Now()
	m.tracker.Running(now)
	return m.tracker.Verdict(after, holdOff, now)
}

// ended reports whether the machine has been heard since in was current.
func (m *Manager) ended(in incident) bool {
	_, now := m.current()
	return !now.heard.Equal(in.heard)
}

// update changes the incident, unless another one has begun since in was current.
func (m *Manager) update(in incident, change func(*incident)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.incident.heard.Equal(in.heard) {
		change(&m.incident)
	}
}

// watch observes the other machine until ctx is done. It also runs on the standby, which may be the
// primary by the time that there is a verdict.
func (m *Manager) watch(ctx context.Context) {
	recorded := wasSettled(m.cfg.RunDir)
	for began := time.Now(); timers.Sleep(ctx, timers.Align(max(0, observeEvery-time.Since(began)))); {
		began = time.Now()
		m.observeAnnouncement()
		if settled := m.observeMachine(); settled != recorded && m.cfg.RunDir != "" {
			recorded = settled
			if err := recordSettled(m.cfg.RunDir, settled); err != nil {
				m.cfg.Log.Warn("can't record whether a hold-off is in effect", "error", err)
			}
		}
	}
}

// observeMachine makes one observation, and reports whether the tracker is settled.
func (m *Manager) observeMachine() (settled bool) {
	heard, confirmed := m.cfg.Standing().PeerHeard, false
	m.mu.Lock()
	if heard.IsZero() || m.peerSince.IsZero() {
		m.peerSince = heard
	}
	disabled := m.identityLoaded && m.api.Load() == nil
	m.mu.Unlock()
	if heard.IsZero() && !disabled {
		heard, confirmed = m.ping()
	}
	holdOff := m.cfg.Settings().HoldOff
	m.mu.Lock()
	defer m.mu.Unlock()
	m.onlyMachineHeard = m.peerSince.IsZero() && !heard.IsZero()
	if heard.IsZero() {
		m.tracker.Silent(confirmed, time.Now())
	} else {
		m.tracker.Heard(heard, time.Now())
	}
	m.tracker.Running(time.Now())
	return m.tracker.Settled(holdOff, time.Now())
}

// settledFile exists in Config.RunDir while no hold-off is in effect.
const settledFile = "workloads-settled"

func wasSettled(runDir string) bool {
	_, err := os.Stat(filepath.Join(runDir, settledFile))
	return runDir != "" && err == nil
}

func recordSettled(runDir string, settled bool) error {
	if settled {
		return os.WriteFile(filepath.Join(runDir, settledFile), nil, 0o600)
	}
	return os.RemoveAll(filepath.Join(runDir, settledFile))
}

// ping returns as soon as either observer has heard the machine. Otherwise heard is zero, and
// confirmed says whether both are sure.
func (m *Manager) ping() (heard time.Time, confirmed bool) {
	type result struct{ heard, silent bool }
	observers := []Ping{m.cfg.Ping, m.cfg.WitnessPing}
	results := make(chan result, len(observers))
	for _, ping := range observers {
		m.workers.Go(func() {
			heard, silent := ping()
			results <- result{heard, silent}
		})
	}

	tick := time.NewTicker(alertEvery)
	defer tick.Stop()

	confirmed = true
	for pending := len(observers); pending > 0; {
		m.noteRunning() // a ping of a silent machine takes longer than a stall

		select {
		case r := <-results:
			if r.heard {
				return time.Now(), false
			}
			confirmed = confirmed && r.silent
			pending--
		case <-tick.C:
			if !m.cfg.Standing().PeerHeard.IsZero() {
				return time.Now(), false
			}
		}
	}
	return time.Time{}, confirmed
}

func (m *Manager) noteRunning() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tracker.Running(time.Now())
}
