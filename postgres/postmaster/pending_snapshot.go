package postmaster

import (
	"fmt"
	"strings"
	"time"

	"kineshim/postgres"
	"kineshim/postgres/pgsession"
)

const (
	// steadyStreamAfter is how long one walreceiver must stream. One that can't follow streams too, but
	// only up to the fork, or to an invalid record.
	steadyStreamAfter = 2 * time.Second
	// pollTransaction is the pause between connection attempts during a wait that may take hours.
	// PostgreSQL logs each of them.
	pollTransaction = time.Second
)

// snapshotWatch recognizes a recovery that is consistent and still accepts no sessions. Only the log and
// the processes' titles can show that.
type snapshotWatch struct {
	supervisor *Supervisor
	child      *Child

	// consistent is remembered because the log may be rotated.
	consistent bool
	// receiverPID has been streaming since receiverSince; 0 if no walreceiver streams.
	receiverPID   int
	receiverSince time.Time
	// tryingSince is when the first walreceiver after the last steady stream was seen, or zero. One is
	// started only when the local WAL is used up.
	tryingSince time.Time
}

func (w *snapshotWatch) isConsistent() (bool, error) {
	var err error
	if !w.consistent {
		w.consistent, err = w.supervisor.hasLogged(w.child, "consistent recovery state reached")
	}
	return w.consistent, err
}

// followsPrimary reports whether the recovery is consistent, and streams steadily.
func (w *snapshotWatch) followsPrimary(now time.Time) bool {
	pid, activity := w.supervisor.findByTitle(w.child, "walreceiver")
	if pid != 0 && w.tryingSince.IsZero() {
		w.tryingSince = now
	}

	if !strings.Contains(activity, "streaming") {
		pid = 0
	}
	if pid != w.receiverPID {
		w.receiverPID, w.receiverSince = pid, now
	}
	if pid == 0 || now.Sub(w.receiverSince) < steadyStreamAfter {
		return false
	}

	w.tryingSince = time.Time{}
	consistent, _ := w.isConsistent() // explainStall reports an unreadable log
	return consistent
}

// triesInVain reports whether walreceivers have achieved no steady stream within the limit. Their attempts
// keep waking the startup process, so recoveryStall may miss that.
func (w *snapshotWatch) triesInVain(now time.Time, limit time.Duration) bool {
	return !w.tryingSince.IsZero() && now.Sub(w.tryingSince) > limit
}

// explainStall distinguishes missing WAL from a pending snapshot. Without the log it claims neither,
// because missing WAL gets the data replaced at once. refusal is the last connection attempt's error.
func (w *snapshotWatch) explainStall(stall, refusal error) error {
	consistent, err := w.isConsistent()
	code := pgsession.SQLState(refusal)

	switch {
	case err != nil:
		return fmt.Errorf("recovery has stalled, and PostgreSQL's log can't show why: %w", err)
	case !consistent:
		return stall
	case code != pgsession.CannotConnectNow:
		return fmt.Errorf("postgresql is not accepting connections: %w", refusal)
	}
	return postgres.ErrSnapshotPending
}
