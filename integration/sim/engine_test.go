package sim

import (
	"context"
	"io"
	"time"

	"kineshim/failover/control"
	"kineshim/failover/datanode"
	"kineshim/failover/gate"
	pb "kineshim/proto"
)

const (
	engineTakes = 30 * ms
	// readTakes is the time between confirming a read and sending its response.
	readTakes = 2 * ms
	// leaseWait is how long a response waits for a lease.
	leaseWait = 2 * second
)

// engine is the model of the etcd engine and its clients, one writer and one reader. It uses the
// gate as the endpoint does. world.mu guards it.
type engine struct {
	p *process
	// run is nil while no engine runs.
	run *engineRun
	// failed is the last run's.
	failed chan struct{}
	// writingSince is when the write in progress began; 0: there is none.
	writingSince time.Duration
	// reading: a read has been confirmed. The next one takes slowRead longer.
	reading  bool
	slowRead time.Duration
}

// engineRun is one start of the engine.
type engineRun struct {
	generation uint64
	// committed is the newest record that it knows to be.
	committed entry
	// stuck: its session hangs, while new sessions work.
	stuck bool
}

func (e *engine) server() server { return server{e.p, e.p.m.pg} }

func (e *engine) StartEngine(ctx context.Context, s datanode.Session) error {
	db := e.p.m.pg
	return e.server().query(ctx, engineTakes, func() error {
		if err := db.dir.tableError(); err != nil {
			return err
		}
		e.run, e.failed = &engineRun{generation: s.Generation, committed: db.dir.tip}, make(chan struct{})
		return nil
	})
}

func (e *engine) StopEngine() { e.p.m.change(func() { e.run = nil }) }

func (e *engine) Drain(ctx context.Context) {
	_ = e.p.until(ctx, func() (bool, error) { return e.writingSince == 0, nil }) // a timeout ends it too
}

func (e *engine) EngineFailed() (c <-chan struct{}) {
	e.p.m.w.locked(func() { c = e.failed })
	return c
}

func (e *engine) WritesStalledFor() (d time.Duration) {
	e.p.m.w.locked(func() {
		if e.writingSince != 0 {
			d = e.p.m.w.now() - e.writingSince
		}
	})
	return d
}

func (e *engine) CommittedRevision() (revision int64) {
	e.p.m.w.locked(func() {
		if e.run != nil {
			revision = int64(e.p.m.w.wal[e.run.committed].revision)
		}
	})
	return revision
}

func (e *engine) PrepareEngine(ctx context.Context) error {
	return e.server().asStandby(ctx, func() {})
}
func (*engine) AnnounceEngine()         {}
func (*engine) UnknownOutcomes() uint64 { return 0 }

func (e *engine) ChangesOf(ctx context.Context, _ []uint32, each func(*pb.LostChange) error) error {
	if err := e.server().asStandby(ctx, func() { e.p.m.w.check.saved(e.p.m) }); err != nil {
		return err
	}
	return each(&pb.LostChange{Key: []byte("key")})
}

func (w *world) setIdle(idle bool) { w.locked(func() { w.idle = idle }) }

// enter begins a request; run is nil if the node takes none.
func (e *engine) enter() (token gate.Token, run *engineRun) {
	token, err := e.p.agent.Gate.Enter()
	e.p.m.w.locked(func() {
		if err == nil && !e.p.m.w.idle && e.run != nil && e.run.generation == token.Generation {
			run = e.run
		}
	})
	return token, run
}

// respond calls give under world.mu if the gate lets the response out.
func (e *engine) respond(token gate.Token, give func()) {
	ctx, cancel := context.WithTimeout(e.p.ctx, leaseWait)
	defer cancel()
	if e.p.work(e.p.ctx, 0) == nil && e.p.agent.Gate.Wait(ctx, token) == nil {
		e.p.m.w.locked(func() {
			if e.p.alive() {
				give()
			}
		})
	}
}

func (e *engine) writeForever() {
	for w := e.p.m.w; e.p.work(e.p.ctx, w.clientEvery) == nil; {
		token, run := e.enter()
		if run == nil {
			continue
		}
		if written, err := e.write(run); err == nil {
			e.respond(token, func() { w.check.acknowledged(e.p, token.Epoch, written) })
		}
	}
}

func (e *engine) write(run *engineRun) (written entry, err error) {
	m := e.p.m
	m.w.locked(func() { e.writingSince = m.w.now() })
	defer m.w.locked(func() {
		if e.writingSince = 0; err == nil && m.w.wal[written].depth > m.w.wal[run.committed].depth {
			run.committed = written
		}
		m.notify()
	})
	if err := e.p.until(e.p.ctx, func() (bool, error) { return !run.stuck || e.run != run || !m.pg.up, nil }); err != nil {
		return 0, err
	}
	return e.server().commit(e.p.ctx, true, true, func() bool { return e.run == run })
}

func (e *engine) readForever() {
	for w := e.p.m.w; e.p.work(e.p.ctx, w.clientEvery) == nil; {
		token, run := e.enter()
		if run == nil {
			continue
		}
		var seen, floor entry
		w.locked(func() { seen, floor = run.committed, w.check.floor })
		if e.p.agent.Gate.Confirm(e.p.ctx, token, 0) != nil {
			continue
		}

		takes := readTakes
		w.locked(func() { takes, e.reading, e.slowRead = takes+e.slowRead, true, 0 })
		if e.p.work(e.p.ctx, takes) == nil {
			e.respond(token, func() { w.check.read(e.p, token.Epoch, seen, floor) })
		}
		w.locked(func() { e.reading = false })
	}
}

// Restore implements control.Restorer. A restore is one commit, after which the engine restarts.
func (e *engine) Restore(_ context.Context, snapshot io.Reader, _ control.RestoreOptions) (int64, int64, error) {
	token, run := e.enter()
	if _, err := io.Copy(io.Discard, snapshot); err != nil || run == nil {
		return 0, 0, errEngineStopped
	}
	written, err := e.server().commit(e.p.ctx, true, true, func() bool { return e.run == run })
	if err == nil {
		e.respond(token, func() { e.p.m.w.check.acknowledged(e.p, token.Epoch, written) })
	}
	e.p.m.change(func() {
		if e.run == run {
			e.run = nil
			close(e.failed)
		}
	})
	return 0, 0, err
}
