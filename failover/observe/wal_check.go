package observe

import (
	"context"
	"time"

	"kineshim/failover/datanode"
	"kineshim/internal/damage"
)

// resumeTimeout limits the statement that resumes a paused replay.
const resumeTimeout = 5 * time.Second

// watchUnreplayedWAL scans a frozen standby's WAL until the doubt has ended. It isn't an action, so a
// slow or hung disk keeps neither a forced promotion nor a returning primary waiting.
func watchUnreplayedWAL(ctx context.Context, n *datanode.Node) {
	for {
		var retry <-chan time.Time
		if scanUnreplayedWAL(ctx, n) {
			retry = time.After(observeEvery)
		}

		select {
		case <-ctx.Done():
			return
		case <-retry:
		case <-n.CheckWAL:
		}
	}
}

// scanUnreplayedWAL makes one attempt if that is due, and reports whether another one may be needed.
func scanUnreplayedWAL(ctx context.Context, n *datanode.Node) (again bool) {
	v := n.View()
	if !v.WALScanIsDue() || v.Record.Primary != n.Other {
		return v.In.Local.WALUncheckedFor > 0
	}

	err := n.Postgres.CheckWAL(ctx)
	if ctx.Err() != nil {
		return false
	}

	n.ApplyWALScan(v.State, err)
	if !damage.In(err).IsCorruptWAL() {
		logCheckFailure(ctx, n, v.State, "check the unreplayed WAL", err)
	}
	return err != nil
}

// resumeReplay ends a pause of the replay, if a takeover waits for that replay.
func resumeReplay(ctx context.Context, n *datanode.Node) {
	s := n.State()
	obs := &s.Run.Obs
	// PostgreSQL would exit if it has paused for a setting. A rule restarts it then.
	if obs.ReplayPaused && obs.SettingTooSmall == "" && s.WALIsUnchecked() {
		n.LogFailure(ctx, "resume the replay", datanode.WithTimeout(ctx, resumeTimeout, n.Postgres.ResumeReplay))
	}
}
