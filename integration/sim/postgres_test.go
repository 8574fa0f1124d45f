package sim

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"kineshim/failover/datanode"
	"kineshim/postgres"
)

// About how long PostgreSQL takes.
const (
	initdbTakes  = second
	startTakes   = 300 * ms
	stopTakes    = 30 * ms
	promoteTakes = 60 * ms
	rewindTakes  = 2 * second
	cloneTakes   = 3 * second
	queryTakes   = 2 * ms
)

var (
	errEngineStopped = errors.New("the engine has stopped")
	errDamaged       = errors.New("the data directory is damaged")
)

// database is the model of one machine's PostgreSQL. world.mu guards it.
type database struct {
	w   *world
	m   *machine
	dir dataDir
	// next is a new database that an upgrade makes beside dir.
	next dataDir
	// injured: a fault has destroyed acknowledged writes here, and they haven't been restored yet.
	injured bool
	// injuredUpTo is the depth that the WAL had before a corrupt record ended it. Clients may yet be told
	// of those writes.
	injuredUpTo int32
	// unread: the data was damaged since PostgreSQL started, so the node may not know until its scrub.
	unread bool
	// repair is repaired.json, and setAside has the data directories that a clone has kept.
	repair   postgres.Repair
	setAside []dataDir
	// rewinds and reclones count how often existing data was replaced.
	rewinds, reclones int
	// isSmall makes a clone transfer less than a rewind.
	isSmall bool
	// noSpaceForCopy: the disk is over half full. cloneFails: for another reason.
	noSpaceForCopy, cloneFails bool
	// noResources counts the faults that keep PostgreSQL from starting, whatever the data.
	noResources int
	// loginsTimeOut is true while the machine is too busy to open a session for a probe.
	loginsTimeOut bool
	// denied is true while the data directory belongs to another user.
	denied bool
	// walDenied is true while its walsenders may not read the older WAL files.
	walDenied bool
	queryFaults
	// For the checker: the last start was at startedAt. Since then, a scrub may have failed.
	startedAt   time.Duration
	scrubFailed bool
	// recordTakes is how long a thin link needs for each record to this standby; 0: no time. The next one
	// arrives at nextRecord.
	recordTakes, nextRecord time.Duration

	// exited is the postmaster's; nil before the first start.
	exited chan struct{}
	up     bool
	// frozen counts the faults that stop PostgreSQL's processes.
	frozen int
	// memory is replaced at each start, and when a backend crashes.
	*memory
}

// runs reports whether PostgreSQL executes.
func (db *database) runs() bool { return db.up && db.frozen == 0 && db.m.suspended == 0 }

func (db *database) depth() int32 { return db.w.wal[db.dir.tip].depth }

func (db *database) start() {
	db.up, db.exited, db.memory, db.unread = true, make(chan struct{}), newMemory(), false
	db.startedAt, db.scrubFailed = db.w.now(), false
}

// exit ends all of PostgreSQL's processes. Commits that wait are never acknowledged.
func (db *database) exit() {
	if !db.up {
		return
	}
	db.w.say(db.m.name, "PostgreSQL exits")
	db.reachCorruptRecord()
	db.endMemory()
	db.up, db.frozen, db.hungMonitor = false, 0, 0
	close(db.exited)
	db.m.notify()
}

// crashBackend reinitializes shared memory. The rows of commits that were waiting become visible.
func (db *database) crashBackend() {
	if !db.runs() || !db.primary {
		return
	}
	old := db.memory
	db.endMemory()
	db.memory = newMemory()
	db.primary, db.slot, db.slotLost = true, old.slot, old.slotLost
	db.m.notify()
}

// server is a process's access to its database. It implements datanode.Postgres.
type server struct {
	*process
	db *database
}

var _ datanode.Postgres = server{}

// query runs f in a session, after about d. It waits while PostgreSQL is frozen.
func (s server) query(ctx context.Context, d time.Duration, f func() error) error {
	return s.session(ctx, d, func() (bool, error) { return true, f() })
}

// session is query for a statement that waits until try is done.
func (s server) session(ctx context.Context, d time.Duration, try func() (bool, error)) error {
	return s.withFaults(ctx, func() error { return s.reliableSession(ctx, d, try) })
}

func (s server) reliableSession(ctx context.Context, d time.Duration, try func() (bool, error)) error {
	var connected *memory
	if err := s.after(ctx, 0, func() error { connected = s.db.memory; return nil }); err != nil {
		return err
	}
	if err := s.work(ctx, d); err != nil {
		return err
	}
	return s.until(ctx, func() (bool, error) {
		switch {
		case !s.db.up || s.db.memory != connected:
			return false, postgres.ErrNotRunning
		case !s.db.runs():
			return false, nil
		}
		return try()
	})
}

// sync waits for the disk. A full one still has space for PostgreSQL, which kineshim keeps free.
func (s server) sync(ctx context.Context, times time.Duration) error {
	if err := s.fsync(ctx, times); err != nil && !errors.Is(err, syscall.ENOSPC) {
		return fmt.Errorf("%w: %w", postgres.ErrNoResources, err)
	}
	return nil
}

func (s server) Start(ctx context.Context, _ func(postgres.Progress)) error {
	if err := s.sync(ctx, 2); err != nil {
		return err
	}
	return s.after(ctx, startTakes, func() error {
		switch d := &s.db.dir; {
		case s.db.up:
			return postgres.ErrRunning
		case !d.complete:
			s.m.w.check.must(false, "%s starts PostgreSQL on incomplete data", s.m.name)
			return postgres.ErrDataIncomplete
		case s.db.denied:
			return syscall.EACCES
		case s.db.noResources > 0:
			return postgres.ErrNoResources
		case d.damage == missingWAL:
			return postgres.ErrWALMissing
		case d.damage == badControlFile:
			return errDamaged
		case d.rewoundTo != 0 && d.rewoundTo < s.m.other().pg.dir.removed:
			return postgres.ErrWALMissing
		}

		s.db.dir.rewoundTo = 0
		if s.db.snapshotPending() {
			return postgres.ErrSnapshotPending
		}
		s.db.dir.newestTimeline = s.db.dir.timeline // see timelines.Store.RemoveUnentered
		s.db.start()
		return nil
	})
}

func (s server) StopImmediate(ctx context.Context) error {
	return s.after(ctx, stopTakes, func() error { s.db.exit(); return nil })
}

func (s server) StopFast(ctx context.Context) error {
	return s.query(ctx, stopTakes, func() error {
		if s.db.primary {
			return postgres.ErrNotStandby
		}
		s.db.exit()
		return nil
	})
}

func (s server) Exited() (c <-chan struct{}) {
	s.m.w.locked(func() { c = s.db.exited })
	return c
}

func (s server) Inspect(ctx context.Context) (state postgres.DataState, err error) {
	err = s.after(ctx, 0, func() error {
		if s.db.denied {
			return syscall.EACCES
		}

		d := &s.db.dir
		state = postgres.DataState{
			Exists: d.exists, Complete: d.complete, SystemID: d.system, Timeline: d.timeline,
			MinRecovery: d.lsn(s.db.depth()), Promotion: d.marker, Damage: d.found, Repair: s.db.repair,
			NeedsUpstream: d.rewoundTo != 0,
		}
		if wasPrimary := s.db.memory != nil && s.db.primary; wasPrimary {
			state.MinRecovery = 0
		}
		if d.adopting {
			state.What = postgres.Upgraded
		}
		return nil
	})
	return state, err
}

func (s server) InitDB(ctx context.Context) error {
	return s.after(ctx, initdbTakes, func() error {
		if s.db.dir.exists {
			return postgres.ErrExists
		}

		w := s.m.w
		w.check.destroys(s.m, "initdb")
		s.db.dir = dataDir{exists: true, complete: true, system: uint64(w.unique()), timeline: 1, newestTimeline: 1}
		s.db.dir.tip = w.wal.append(0, false)
		return nil
	})
}

// readPeer returns the other node's PostgreSQL if it is a reachable primary.
func (s server) readPeer() (*database, error) {
	peer := s.m.other().pg
	if !peer.runs() || !peer.primary || !s.m.w.connected(s.m, peer.m) {
		return nil, postgres.ErrNoPeer
	}
	return peer, nil
}

// copyPeer replaces the data by the primary's, if that stays reachable for about d. begin runs once
// the primary has answered, and end just before the copy takes the data's place.
func (s server) copyPeer(
	ctx context.Context, d time.Duration, begin func(peer *database) error, end func(copied *dataDir),
) error {
	if err := s.sync(ctx, 1); err != nil {
		return err
	}
	var source *memory
	err := s.after(ctx, queryTakes, func() error {
		peer, err := s.readPeer()
		switch {
		case s.db.up:
			return postgres.ErrRunning
		case err != nil:
			return err
		}
		source = peer.memory
		s.m.w.check.rebuilds(s.m)
		s.m.w.check.copies(peer, s.db)
		return begin(peer)
	})
	if err != nil {
		return err
	}
	return s.after(ctx, d, func() error {
		peer, err := s.readPeer()
		if err != nil || peer.memory != source {
			return errors.New("the connection to the primary broke")
		}
		copied := peer.dir
		copied.marker, copied.removed, copied.found = postgres.Promotion{}, 0, nil
		end(&copied)
		s.db.dir = copied
		return nil
	})
}

// Clone works beside the old data.
func (s server) Clone(ctx context.Context, keepAt string, _ func(postgres.Progress)) error {
	return s.copyPeer(ctx, cloneTakes, func(*database) error {
		if s.db.cloneFails {
			return errors.New("pg_basebackup has failed")
		}
		return s.db.cloneSpace()
	}, func(*dataDir) {
		if s.db.dir.exists {
			s.db.reclones++
		}
		if keepAt != "" {
			s.db.setAside = append(s.db.setAside, s.db.dir)
			s.m.w.check.saved(s.m)
		}
		s.m.w.check.destroys(s.m, "clone")
	})
}

func (s server) CloneDamaged(ctx context.Context, keepAt string, progress func(postgres.Progress)) error {
	return s.Clone(ctx, keepAt, progress)
}

func (s server) CheckCloneSpace(bool) (err error) {
	s.m.w.locked(func() { err = s.db.cloneSpace() })
	return err
}

func (db *database) cloneSpace() error {
	if db.m.fullDisk > 0 || db.noSpaceForCopy {
		return postgres.ErrNoRoom
	}
	return nil
}

// Rewind works in place, and repairs no damage. It needs the peer's WAL since the fork, and so does the
// next start.
func (s server) Rewind(ctx context.Context, _ func(postgres.Progress)) error {
	var incomplete bool
	s.m.w.locked(func() { incomplete = !s.db.up && !s.db.dir.complete })
	if incomplete {
		return postgres.ErrDataIncomplete
	}

	var fork int32
	errNothingToRewind := errors.New("the data is on the peer's timeline")
	err := s.copyPeer(ctx, rewindTakes, func(peer *database) error {
		switch d := &s.db.dir; {
		case d.system != peer.dir.system:
			return postgres.ErrForeign
		case d.timeline == peer.dir.timeline:
			return errNothingToRewind
		case d.damage != intact:
			return errDamaged
		}

		log := s.m.w.wal
		if fork = log[log.common(s.db.dir.tip, peer.dir.tip)].depth; fork < peer.dir.removed {
			return postgres.ErrWALRemoved
		}

		s.db.rewinds++
		s.m.w.check.destroys(s.m, "rewind")
		s.db.dir.complete = false
		return nil
	}, func(copied *dataDir) { copied.rewoundTo = fork })

	if errors.Is(err, errNothingToRewind) {
		return nil
	}
	return err
}

// RewindIfSmaller compares no sizes, because the model has none.
func (s server) RewindIfSmaller(ctx context.Context, progress func(postgres.Progress)) error {
	var prefersClone bool
	s.m.w.locked(func() { prefersClone = s.db.isSmall && s.db.dir.complete && s.db.cloneSpace() == nil })
	if prefersClone {
		return postgres.ErrCloneIsSmaller
	}
	return s.Rewind(ctx, progress)
}

// The model has nothing to do for these.

func (server) AwaitReplay(context.Context, func(postgres.Progress)) error { return nil }
func (server) MajorVersion(context.Context) (int, error)                  { return major, nil }
func (server) Major() int                                                 { return major }
func (server) RemoveReplaced(context.Context) error                       { return nil }
func (server) Prewarm()                                                   {}

func (server) Statistics(context.Context) (postgres.Statistics, error) {
	return postgres.Statistics{}, nil
}
