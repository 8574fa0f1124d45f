package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"kineshim/failover/datanode"
	"kineshim/internal/record"
	"kineshim/postgres"
	"kineshim/postgres/timelines"
)

// This file has the methods of datanode.Postgres that need a running standby or primary.

// freezeTimeout is Freeze's own limit for a PostgreSQL that doesn't answer.
const freezeTimeout = 5 * second

// as runs a query that needs a primary, or a standby.
func (s server) as(ctx context.Context, primary bool, f func() error) error {
	return s.query(ctx, queryTakes, func() error {
		switch {
		case primary && !s.db.primary:
			return postgres.ErrNotPrimary
		case !primary && s.db.primary:
			return postgres.ErrNotStandby
		}
		return f()
	})
}

func (s server) asPrimary(ctx context.Context, f func()) error {
	return s.as(ctx, true, func() error { f(); return nil })
}

func (s server) asStandby(ctx context.Context, f func()) error {
	return s.as(ctx, false, func() error { f(); return nil })
}

func (s server) Observe(ctx context.Context) (obs postgres.Observation, err error) {
	if err := s.awaitMonitor(ctx); err != nil {
		return obs, err
	}
	err = s.query(ctx, 0, func() error {
		db, d := s.db, &s.db.dir
		if d.damage == failingQueries {
			return errNoFunction
		}
		obs = postgres.Observation{InRecovery: !db.primary, Timeline: d.timeline, SlotLost: db.slotLost}
		if db.primary {
			obs.FlushLSN = d.lsn(db.depth())
		} else {
			obs.ReplayLSN = d.lsn(db.replayed())
			if db.hasReceived {
				obs.ReceiveLSN = d.lsn(db.received())
			}
			obs.ReplayPaused = db.pausedAt != 0
		}
		if db.settingTooSmall {
			obs.SettingTooSmall = "max_connections"
		}
		if c := db.receiver; c != nil {
			obs.WalReceiver = postgres.WalReceiver{PID: c.pid, Status: "streaming", Timeline: d.timeline}
		}
		if c := db.sender; c != nil {
			obs.Standbys = []postgres.Standby{{
				PID: c.pid, AppName: postgres.StandbyName, State: map[bool]string{true: "streaming"}[c.caughtUp],
				FlushLSN: d.lsn(c.flushed), ReplyAge: s.m.w.now() - c.replied,
			}}
		}
		return nil
	})
	if err != nil {
		return obs, err
	}
	return obs, s.work(ctx, ms) // it may be out of date when it arrives
}

func (s server) Follow(ctx context.Context) error {
	return s.asStandby(ctx, func() {
		if !s.db.follows {
			s.db.follows = true
			s.db.connect(s.db.memory)
		}
	})
}

func (s server) Freeze(ctx context.Context) (end record.LSN, err error) {
	ctx, cancel := context.WithTimeout(ctx, freezeTimeout)
	defer cancel()

	err = s.as(ctx, false, func() error {
		s.db.follows, end = false, s.db.dir.lsn(s.db.received())
		s.db.closeReceiver()
		s.db.reachCorruptRecord()
		return nil
	})
	return end, err
}

func (s server) CheckUpstream(ctx context.Context) error {
	return s.as(ctx, false, func() error {
		peer, err := s.readPeer()
		if err != nil {
			return err
		}

		d := &s.db.dir
		if err := timelines.CheckFollowable(peer.identify(), d.system, d.timeline, d.lsn(s.db.depth())); err != nil {
			return err
		}
		return s.db.canFollow(peer) // as when the real one tries to stream
	})
}

// identify returns what a primary tells its peer.
func (db *database) identify() timelines.Peer {
	d := &db.dir
	peer := timelines.Peer{SystemID: d.system, Timeline: d.timeline, Flushed: d.lsn(db.depth())}
	for _, f := range d.history {
		peer.Forks = append(peer.Forks, timelines.Span{Timeline: f.timeline, End: d.lsn(f.end)})
	}
	return peer
}

// FindTail knows only timelines and positions, as the real one does, and not the tree of records.
func (s server) FindTail(ctx context.Context, search postgres.TailSearch) (tail postgres.Tail, err error) {
	err = s.as(ctx, false, func() error {
		peer, err := s.readPeer()
		if err != nil {
			return err
		}
		self := s.db.identify()
		own := append(self.Forks, timelines.Span{Timeline: self.Timeline, End: timelines.Unbounded})
		if timelines.SameHistory(own, peer.identify()) && !search.OwnTimelines {
			return nil
		}

		fork := search.Fork(timelines.ForkPoint(own, peer.identify()))
		first := own[slices.IndexFunc(own, func(t timelines.Span) bool { return t.End >= fork })]
		last := first
		if search.OwnTimelines || self.Timeline == peer.dir.timeline {
			last = own[len(own)-1]
		}

		tail = postgres.Tail{
			Timeline: first.Timeline, LastTimeline: last.Timeline, Fork: fork, End: max(fork, min(last.End, self.Flushed)),
		}
		return nil
	})
	return tail, err
}

func (s server) ReadTailCommits(ctx context.Context, t postgres.Tail) (c postgres.TailCommits, err error) {
	err = s.as(ctx, false, func() error {
		if t.End > t.Fork {
			c.XIDs = []uint32{1}
		}
		if s.db.dir.damage != intact && s.db.dir.damage != corruptRecord { // the tail ends before that
			return errDamaged
		}
		return nil
	})
	return c, err
}

func (s server) SkipTimelines(ctx context.Context, n uint32) error {
	return s.asStandby(ctx, func() { s.db.dir.newestTimeline = max(s.db.dir.newestTimeline, s.db.dir.timeline+n) })
}

func (s server) Promote(ctx context.Context, epoch uint64) (timeline uint32, switchLSN record.LSN, err error) {
	db, d := s.db, &s.db.dir
	err = s.as(ctx, false, func() error {
		if db.follows {
			return postgres.ErrNotFrozen
		}
		d.marker = postgres.Promotion{Epoch: epoch, FromTimeline: d.timeline}
		return nil
	})
	if err == nil {
		err = s.sync(ctx, 2)
	}
	if err != nil {
		return 0, 0, err
	}
	err = s.query(ctx, promoteTakes, func() error {
		if db.settingTooSmall {
			db.exit() // as PostgreSQL does
			return postgres.ErrNotRunning
		}
		db.forgetCorruptRecord() // the new timeline begins before it
		timeline, switchLSN = d.newestTimeline+1, d.lsn(db.depth())
		d.branch(&db.w.wal, timeline)
		db.primary, db.pausedAt = true, 0
		d.marker.Timeline, d.marker.SwitchLSN = timeline, switchLSN
		db.w.check.promoted(s.process, epoch)
		db.w.cue(s.m, "promoted")
		return nil
	})
	return timeline, switchLSN, err
}

// sentinel ends with PostgreSQL's shared memory. It takes no lock, since the gate reads it.
type sentinel struct {
	ended  <-chan struct{}
	closed atomic.Bool
}

func (s *sentinel) Closed() <-chan struct{} { return s.ended }
func (s *sentinel) Close()                  { s.closed.Store(true) }

// Ended is as late as it may be.
func (s *sentinel) Ended() bool { return s.closed.Load() }

func (s *sentinel) Alive() bool {
	select {
	case <-s.ended:
		return false
	default:
		return !s.closed.Load()
	}
}

func (s server) OpenSentinel(ctx context.Context) (datanode.Sentinel, error) {
	session := new(sentinel)
	return session, s.asPrimary(ctx, func() { session.ended = s.db.ended })
}

// commit writes a record in one life of the shared memory; nil is the current one. With wait, it
// returns once the record is acknowledged. allowed is checked just before the write.
func (s server) commit(ctx context.Context, byClient, wait bool, allowed func() bool) (e entry, err error) {
	if err := s.sync(ctx, 1); err != nil {
		return 0, err
	}
	err = s.session(ctx, 0, func() (bool, error) {
		if !s.db.primary {
			return false, postgres.ErrNotPrimary
		}
		if allowed != nil && !allowed() {
			return false, errEngineStopped
		}
		if e == 0 {
			e = s.db.write(byClient)
		}
		return !wait || s.m.w.wal[e].depth <= s.db.acknowledged, nil
	})
	return e, err
}

func (s server) CommitEpoch(ctx context.Context, _ uint64, _ string, _ uint32) error {
	written, err := s.commit(ctx, false, true, nil)
	if written != 0 && err != nil {
		return fmt.Errorf("%w: %w", postgres.ErrUnknownOutcome, err)
	}
	return err
}

func (s server) Probe(ctx context.Context) error {
	if err := s.until(ctx, func() (bool, error) { return !s.db.loginsTimeOut, nil }); err != nil {
		return err
	}
	_, err := s.commit(ctx, false, false, nil)
	return err
}

// EndSessions has nothing to do: the engine's are the only ones.
func (s server) EndSessions(ctx context.Context) error {
	return s.query(ctx, queryTakes, func() error { return nil })
}

func (s server) ConnectSolo(ctx context.Context) error {
	return s.asPrimary(ctx, func() {
		if s.db.solo == nil {
			s.db.solo = make(chan struct{})
			s.db.acknowledge()
		}
	})
}

func (s server) DisconnectSolo(ctx context.Context) error {
	err := s.query(ctx, queryTakes, func() error { s.db.closeSolo(); return nil })
	if !errors.Is(err, postgres.ErrNotRunning) {
		return err
	}
	return nil
}

func (s server) SoloConnected() bool { return s.SoloLost() != nil }

func (s server) SoloLost() (c <-chan struct{}) {
	s.m.w.locked(func() {
		if s.db.up && s.db.solo != nil {
			c = s.db.solo
		}
	})
	return c
}

func (s server) AwaitStandby(ctx context.Context) (lsn record.LSN, err error) {
	var target int32
	err = s.session(ctx, queryTakes, func() (bool, error) {
		if !s.db.primary {
			return false, postgres.ErrNotPrimary
		}
		if target = cmp.Or(target, s.db.depth()); s.db.solo != nil {
			return false, postgres.ErrSoloConnected
		}
		lsn = s.db.dir.lsn(target)
		return s.db.sender != nil && s.db.sender.flushed >= target, nil
	})
	return lsn, err
}

func (s server) ProveSync(ctx context.Context) (record.LSN, error) { return s.AwaitStandby(ctx) }

func (s server) EnsureSlot(ctx context.Context) error {
	return s.asPrimary(ctx, func() { s.db.slot, s.db.slotLost = true, false })
}

func (s server) DropStaleWalsenders(ctx context.Context, silentFor time.Duration) (n int, err error) {
	err = s.asPrimary(ctx, func() {
		if c := s.db.sender; c != nil && s.m.w.now()-c.replied > silentFor {
			s.db.closeSender()
			n = 1
		}
	})
	return n, err
}
