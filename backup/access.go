package backup

import (
	"context"
	"time"

	"kineshim/internal/timers"
)

const (
	// probeEvery is how often the node that doesn't upload proves that it could. On an append-only
	// destination, each proof stays, so it is rarer.
	probeEvery, probeUndeletableEvery = time.Hour, 24 * time.Hour
	// probeRetry is the pause after a failure.
	probeRetry = time.Minute
)

// proveAccess writes a test object to the current history's folder while the other node uploads.
// Otherwise a missing mount or permission would only show when this node has the last copy.
func (m *Manager) proveAccess(ctx context.Context) {
	var probed *job
	var next time.Time
	for timers.Sleep(ctx, timers.Align(maxTick)) {
		m.mu.Lock()
		j, peer := m.job, m.peer.recent(time.Now())
		// The uploader creates the folder, so its permissions are the ones to test.
		due := j != nil && !m.uploading && j.sharedWith(peer) && peer.GetUploading() && peer.GetShipped() > 0 &&
			(j != probed || !time.Now().Before(next) || m.health.probe.err != nil && !peer.GetAble())
		if due && !peer.GetAble() {
			due, probed, m.health.probe = false, nil, failure{} // the destination fails for both, which is reported
		}
		m.mu.Unlock()
		if !due {
			continue
		}
		pause, err := m.probe(ctx, j)
		probed, next = j, time.Now().Add(pause)
		m.mu.Lock()
		if m.job == j {
			m.health.probe.set(err, time.Now())
		}
		m.mu.Unlock()
	}
}

func (m *Manager) probe(ctx context.Context, j *job) (pause time.Duration, _ error) {
	a, err := m.open(ctx, j.settings, j.keyFile, m.DataDir)
	if err != nil {
		return probeRetry, err
	}
	defer a.Store.Close()
	switch undeletable, err := a.ProbeFolder(ctx, j.history); {
	case err != nil:
		return probeRetry, err
	case undeletable != nil:
		return probeUndeletableEvery, nil
	}
	return probeEvery, nil
}
