package sim

import (
	"context"
	"errors"
	"time"

	"kineshim/postgres"
	"kineshim/postgres/postmaster"
)

// This file models a transaction with over 64 subtransactions. It assumes the worst: a checkpoint
// follows at once, so no PostgreSQL starts on WAL that ends within the transaction.

// applicationFaults apply to data nodes. They are kept apart from dataFaults, since a history that also
// destroys the primary's data needs an operator.
var applicationFaults = map[string]injector{
	"open-savepoints": func(m, _ *machine, _ time.Duration) func() { return m.openSavepoints() },
}

// openSavepoints begins such a transaction if the machine is the primary.
func (m *machine) openSavepoints() (commit func()) {
	db, life := m.pg, m.pg.memory
	set := func(open bool) {
		m.change(func() {
			if db.up && db.memory == life && db.primary {
				db.savepointsOpen = open
				db.write(false)
			}
		})
	}

	set(true)
	return func() { set(false) }
}

func (db *database) snapshotPending() bool { return !db.up && db.w.wal[db.dir.tip].savepointsOpen }

func (s server) StartFollowing(ctx context.Context, progress func(postgres.Progress)) error {
	for streamedAt := time.Now(); ; {
		err := s.Start(ctx, progress)
		if !errors.Is(err, postgres.ErrSnapshotPending) {
			return err
		}

		streamErr := s.after(ctx, reconnectEvery, s.receiveWhileStarting)
		switch {
		case streamErr == nil:
			streamedAt = time.Now()
			progress(postgres.Progress{What: "start", Step: postgres.StepAwaitTransaction})
		case !errors.Is(streamErr, postgres.ErrCannotFollow), time.Since(streamedAt) > postmaster.RecoveryStallUpstream:
			return errors.Join(err, streamErr)
		}
	}
}

func (s server) receiveWhileStarting() error {
	peer, err := s.readPeer()
	if err != nil {
		return err
	}
	if !peer.slot || peer.slotLost || s.db.canFollow(peer) != nil {
		return postgres.ErrCannotFollow
	}

	w := s.m.w
	w.check.must(w.wal.holds(peer.dir.tip, s.db.dir.tip), "%s follows %s, but has other WAL", s.m.name, peer.m.name)
	s.db.dir.followTo(w.wal, peer.dir.tip, &peer.dir)
	return nil
}

func (s server) FinishRecovery(ctx context.Context) error {
	return s.finishRecovery(ctx, func(d *dataDir) { d.tip = s.m.w.wal.append(d.tip, false) })
}

func (s server) FinishRecoveryOnNewTimeline(ctx context.Context, epoch uint64) error {
	return s.finishRecovery(ctx, func(d *dataDir) {
		d.marker = postgres.Promotion{Epoch: epoch}
		d.branch(&s.m.w.wal, d.timeline+1)
	})
}

func (s server) finishRecovery(ctx context.Context, write func(*dataDir)) error {
	s.m.w.locked(func() { s.m.w.check.finishesRecovery(s.process) })
	return s.after(ctx, startTakes, func() error {
		write(&s.db.dir)
		s.db.dir.marker.FinishedRecovery = true
		return nil
	})
}

// finishesRecovery requires that the committed record names the node the primary. It may have been
// replaced without knowing that, but only while this process was running.
func (c *checker) finishesRecovery(p *process) {
	c.readRecords()
	name := p.m.name
	c.w.say(name, "finishes its recovery")

	known, _ := p.voter.Record()
	replacedUnawares := known.Primary == name && c.facts(p).primaryIn == known.Epoch
	c.must(c.rec.Primary == name || replacedUnawares,
		"%s finishes its recovery, but the record names %s the primary", name, c.rec.Primary)
}
