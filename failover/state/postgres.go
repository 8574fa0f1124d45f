package state

import (
	"errors"
	"time"

	"kineshim/failover/decide"
	"kineshim/internal/damage"
	"kineshim/postgres"
)

// Postgres is what the node knows about its PostgreSQL's data and starts. Unlike Run, it survives a
// restart.
type Postgres struct {
	Data postgres.DataState
	// Unread is why Data may be out of date: the last attempt to read it failed. "": it succeeded.
	Unread string
	// Inspecting: the first attempt is still to come, so Data says nothing.
	Inspecting bool
	// CopyLeft: there is a copy of the databases for an upgrade beside the data directory, complete
	// or not. Successor is the system identifier of a complete one.
	CopyLeft  bool
	Successor uint64

	// DownSince is when PostgreSQL went down. It is zero while PostgreSQL runs.
	DownSince time.Time
	// FailedStarts counts consecutive failed starts, and dataFailures those of them that the data
	// may have caused. walMissing: the last of those needed WAL that isn't on this disk.
	FailedStarts, dataFailures int
	walMissing                 bool
	// snapshotPending and followFailed describe the last failed start; see decide.Local.
	snapshotPending, followFailed bool
	// cloned is true once this process has cloned the data.
	cloned bool
	// unconfirmedRepair is why a clone has replaced data that didn't start, until the clone's own start
	// has a result.
	unconfirmedRepair string
	// reclonePause is how many starts of a fresh clone must fail before the data is blamed.
	reclonePause int

	// ReplicaEpoch is the epoch in which this process began its in-memory replica; 0: it has none.
	ReplicaEpoch uint64

	// DamageFound counts the copies of the data in which damage was found.
	DamageFound uint64
	// Progress is that of a long action.
	Progress postgres.Progress
}

// StartFailed counts a failed start.
func (p *Postgres) StartFailed(err error) {
	p.FailedStarts++
	p.snapshotPending = errors.Is(err, postgres.ErrSnapshotPending)
	p.followFailed = errors.Is(err, postgres.ErrCannotFollow)
	if p.snapshotPending { // recovery has shown that the data is consistent
		p.dataFailures, p.walMissing = 0, false
		return
	}
	if damage.LacksAccess(err) || damage.LacksResources(err) {
		return
	}

	// A fresh clone would fail for these reasons too.
	for _, other := range []error{
		postgres.ErrSettings, postgres.ErrPrograms, postgres.ErrOtherMajor, postgres.ErrNoResources,
	} {
		if errors.Is(err, other) {
			return
		}
	}

	p.unconfirmedRepair = ""
	if p.recloneWaits() {
		return
	}

	p.dataFailures++
	p.walMissing = errors.Is(err, postgres.ErrWALMissing)
}

func (p *Postgres) forgetFailedStarts() {
	p.FailedStarts, p.dataFailures = 0, 0
	p.walMissing, p.snapshotPending, p.followFailed = false, false, false
}

// Role returns the state of the local PostgreSQL.
func (s *State) Role() decide.Role {
	pg := &s.Postgres
	seenReadWrite := !s.Run.ObsAt.IsZero() && !s.Run.Obs.InRecovery
	// Without an epoch, an operator has promoted it, or a promotion that seemed to fail.
	promoted := s.Primary.Epoch != 0 || (seenReadWrite && !s.Primary.Promoting)

	switch {
	case s.Run.Up && promoted:
		return decide.Primary
	case s.Run.Up:
		return decide.Standby
	case !pg.Data.Exists:
		return decide.Absent
	case !pg.Data.Complete:
		return decide.Broken
	}
	return decide.Stopped
}

// Cloned notes that the data directory has been replaced by a copy of the primary's.
func (s *State) Cloned() {
	s.Postgres.forgetFailedStarts()
	s.Postgres.cloned = true
	s.Rebuild.TailID, s.Postgres.Data.Damage = "", nil
}
