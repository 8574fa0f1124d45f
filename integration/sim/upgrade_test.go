package sim

import (
	"context"
	"time"

	"kineshim/failover/datanode"
	"kineshim/postgres"
	"kineshim/postgres/pgupgrade"
)

const (
	// major is the version of every database, before and after an upgrade.
	major = 17
	// About how long a copy takes, its comparison, and the rest once the primary has stopped.
	fillTakes, compareTakes, finishTakes = second, 500 * ms, 100 * ms
)

// copies is the model of package pgupgrade. A new database continues the same tree of WAL records,
// with positions and timelines of its own.
type copies struct{ p *process }

func (c copies) Open(int) (datanode.Copy, error) {
	return &successor{server: server{c.p, c.p.m.pg}}, nil
}

func (c copies) Exists() (exists bool) {
	c.p.m.w.locked(func() { exists = c.p.m.pg.next.exists })
	return exists
}

func (copies) CanRun(context.Context, int) error              { return nil }
func (copies) TerminateBlockers(context.Context) (int, error) { return 0, nil }
func (copies) CleanSource(context.Context) (int, error)       { return 0, nil }

// successor is a copy being made.
type successor struct {
	server
	// source is the primary's data when the copy began.
	source dataDir
}

// read calls f with the primary's data after about d.
func (u *successor) read(ctx context.Context, d time.Duration, f func(dataDir) error) error {
	return u.after(ctx, d, func() error {
		peer, err := u.readPeer()
		if err != nil {
			return err
		}
		return f(peer.dir)
	})
}

func (u *successor) Fill(ctx context.Context, report func(postgres.Progress)) error {
	report(postgres.Progress{What: "upgrade", Step: "copying"})
	if err := u.Remove(ctx); err != nil {
		return err
	}
	return u.read(ctx, fillTakes, func(d dataDir) error {
		u.source, u.db.next = d, dataDir{exists: true, system: uint64(u.m.w.unique())}
		return nil
	})
}

func (u *successor) Compare(ctx context.Context) (pgupgrade.Compared, error) {
	return pgupgrade.Compared{}, u.read(ctx, compareTakes, u.continues)
}

// continues fails if the primary has lost the copy's replication slot.
func (u *successor) continues(d dataDir) error {
	if d.system != u.source.system || d.timeline != u.source.timeline {
		return pgupgrade.ErrLost
	}
	return nil
}

func (u *successor) Finish(ctx context.Context) (r pgupgrade.Result, err error) {
	err = u.read(ctx, finishTakes, func(d dataDir) error {
		if err := u.continues(d); err != nil {
			return err
		}
		w, next := u.m.w, &u.db.next
		next.complete, next.tip, next.base = true, w.wal.append(d.tip, false), w.wal[d.tip].depth
		next.timeline, next.newestTimeline, r.SystemID = 2, 2, next.system
		w.cue(u.m, "copied")
		return nil
	})
	return r, err
}

func (u *successor) SystemID(ctx context.Context) (id uint64, err error) {
	err = u.after(ctx, 0, func() error {
		if u.db.next.complete {
			id = u.db.next.system
		}
		return nil
	})
	return id, err
}

func (u *successor) Remove(ctx context.Context) error {
	return u.after(ctx, queryTakes, func() error {
		u.m.w.check.removesCopy(u.m)
		u.db.next = dataDir{}
		return nil
	})
}

func (u *successor) Abandon(ctx context.Context) error     { return u.Remove(ctx) }
func (*successor) AcceptBlockedUpdates()                   {}
func (*successor) Check(context.Context) ([]string, error) { return nil, nil }
func (*successor) Rehearse(context.Context) error          { return nil }
func (*successor) Dir() string                             { return "" }
func (*successor) Forget() error                           { return nil }

// Adopt takes three steps, and the process may die between them.
func (s server) Adopt(ctx context.Context, _ string, systemID uint64) error {
	db := s.db
	for _, step := range []func(){
		func() { db.dir.complete, db.dir.adopting = false, true },
		func() {
			if db.next.system == systemID {
				db.dir, db.next = db.next, dataDir{}
				db.dir.complete, db.dir.adopting = false, true
			}
		},
		func() { db.dir.complete, db.dir.adopting = true, false },
	} {
		if err := s.sync(ctx, 1); err != nil {
			return err
		}
		if err := s.after(ctx, queryTakes, func() error { step(); return nil }); err != nil {
			return err
		}
	}
	return nil
}

// dataFor returns the data with which this node would serve under a record: its own, or the new
// database beside it.
func (db *database) dataFor(systemID uint64) *dataDir {
	if db.next.complete && db.next.system == systemID {
		return &db.next
	}
	return &db.dir
}
