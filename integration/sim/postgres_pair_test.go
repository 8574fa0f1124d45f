package sim

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/failover/datanode"
	"kineshim/internal/record"
	"kineshim/postgres"
	"kineshim/postgres/pgfixture"
	"kineshim/postgres/timelines"
	"kineshim/testkit/testenv"
)

// This file runs each sequence with two models, and with two real servers.

func TestPostgres_ModelFollowsTheSequences(t *testing.T) {
	for _, s := range sequences {
		t.Run(s.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { s.run(newModelPair(t)) })
		})
	}
}

func TestPostgres_RealServerFollowsTheSequences(t *testing.T) {
	for _, s := range sequences {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			s.run(newRealPair(t))
		})
	}
}

// pgPair is two stopped servers. a has a new database, and b has none.
type pgPair struct {
	*testing.T
	ctx     context.Context
	a, b    pgServer
	isModel bool
	// epoch is that of the last promotion.
	epoch uint64
}

// pgServer is a PostgreSQL, and the faults that the simulation can inject into one.
type pgServer interface {
	datanode.Postgres
	crashBackend()
	pauseReplay()
	// corruptWAL damages the first record that a standby receives during the commit.
	corruptWAL(commit func() record.LSN)
	// truncateWAL drops the WAL after a position of a timeline. The server must be stopped.
	truncateWAL(timeline uint32, end record.LSN)
}

// newModelPair returns models without agents or voters, so the checker's verdicts mean nothing.
func newModelPair(t *testing.T) *pgPair {
	ctx, cancel := context.WithTimeout(t.Context(), pgfixture.Timeout)
	t.Cleanup(cancel)

	w := &world{t: t, began: time.Now(), rng: rand.New(rand.NewPCG(1, 1)), wal: wal{{}}}
	w.check = newChecker(w)
	newServer := func(name string) modelServer {
		m := &machine{w: w, name: name, on: true, fsync: fastFsync}
		m.pg, m.process = &database{w: w, m: m}, &process{m: m, ctx: ctx}
		return modelServer{server{m.process, m.pg}}
	}
	a, b := newServer("a"), newServer("b")
	w.a, w.b = a.m, b.m

	p := &pgPair{T: t, ctx: ctx, a: a, b: b, isModel: true}
	p.ok(a.InitDB(ctx))
	return p
}

type modelServer struct{ server }

func (s modelServer) crashBackend() { s.m.change(s.db.crashBackend) }
func (s modelServer) pauseReplay()  { s.m.pauseReplay(false) }

func (s modelServer) corruptWAL(commit func() record.LSN) {
	s.m.change(s.db.corruptNextRecord)
	commit()
}

func (s modelServer) truncateWAL(_ uint32, end record.LSN) {
	s.m.damage(func(w *world, d *dataDir) { d.tip = w.wal.at(d.tip, d.base+int32(end/recordBytes)) })
}

func newRealPair(t *testing.T) *pgPair {
	ctx := pgfixture.Context(t)
	newServer := func(n *pgfixture.Node) realServer { return realServer{datanode.Server{Server: n.Server}, n, ctx} }

	portA, portB := testenv.Port(t), testenv.Port(t)
	a, b := pgfixture.NewNode(t, portA, portB).WithData(ctx), pgfixture.NewNode(t, portB, portA)
	return &pgPair{T: t, ctx: ctx, a: newServer(a), b: newServer(b)}
}

type realServer struct {
	datanode.Postgres
	node *pgfixture.Node
	ctx  context.Context
}

func (s realServer) crashBackend() {
	pgfixture.Check(s.node.T, "kill", syscall.Kill(int(s.node.Session(s.ctx, "postgres").PID()), syscall.SIGKILL))
}

func (s realServer) pauseReplay() { s.node.In(s.ctx, "postgres", "SELECT pg_wal_replay_pause()") }

func (s realServer) corruptWAL(commit func() record.LSN) {
	// This is in the link to the previous record, or in a page's header. Neither is ever padding.
	const intoRecord = 8
	path, offset, _ := s.walFile(s.node.MustObserve(s.ctx).Timeline, commit()-1+intoRecord)

	content, err := os.ReadFile(path)
	pgfixture.Check(s.node.T, "read", err)
	content[offset] ^= 0xff

	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	pgfixture.Check(s.node.T, "open", err)
	defer f.Close()
	_, err = f.WriteAt(content[offset:offset+1], offset)
	pgfixture.Check(s.node.T, "write", err)
}

func (s realServer) truncateWAL(timeline uint32, end record.LSN) {
	path, offset, size := s.walFile(timeline, end)
	pgfixture.Check(s.node.T, "truncate", os.Truncate(path, offset))
	pgfixture.Check(s.node.T, "fill with zeros", os.Truncate(path, size))
}

// walFile returns the file that has a position, the offset in it, and its size.
func (s realServer) walFile(timeline uint32, at record.LSN) (path string, offset, size int64) {
	data, err := s.Inspect(s.ctx)
	pgfixture.Check(s.node.T, "inspect", err)

	path = filepath.Join(s.node.Config.DataDir, "pg_wal", timelines.WALName(timeline, at, data.WALSegmentBytes))
	return path, int64(uint64(at) % data.WALSegmentBytes), int64(data.WALSegmentBytes)
}

// The expectations.

func (p *pgPair) ok(err error) {
	p.Helper()
	if err != nil {
		p.Fatal(err)
	}
}

func (p *pgPair) fails(err, want error) {
	p.Helper()
	if !errors.Is(err, want) {
		p.Errorf("the error is %v; want %v", err, want)
	}
}

// equal compares two values of the same type.
func (p *pgPair) equal(what string, got, want any) {
	p.Helper()
	if got != want {
		p.Errorf("%s is %+v; want %+v", what, got, want)
	}
}

func (p *pgPair) before(earlier, later record.LSN) {
	p.Helper()
	if earlier >= later {
		p.Errorf("%v is not before %v", earlier, later)
	}
}

func (p *pgPair) notAfter(earlier, later record.LSN) {
	p.Helper()
	p.before(earlier, later+1)
}

// The steps. Each requires success.

func (p *pgPair) start(s pgServer) {
	p.Helper()
	p.ok(s.Start(p.ctx, nil))
	p.ok(s.AwaitReplay(p.ctx, nil))
}

func (p *pgPair) stop(s pgServer) {
	p.Helper()
	p.ok(s.StopImmediate(p.ctx))
}

func (p *pgPair) observe(s pgServer) postgres.Observation {
	p.Helper()
	o, err := s.Observe(p.ctx)
	p.ok(err)
	return o
}

func (p *pgPair) inspect(s pgServer) postgres.DataState {
	p.Helper()
	data, err := s.Inspect(p.ctx)
	p.ok(err)
	return data
}

func (p *pgPair) freeze(s pgServer) record.LSN {
	p.Helper()
	end, err := s.Freeze(p.ctx)
	p.ok(err)
	return end
}

func (p *pgPair) findTail(s pgServer, afterSplit bool) (tail postgres.Tail, hasCommits bool) {
	p.Helper()
	tail, err := s.FindTail(p.ctx, postgres.TailSearch{OwnTimelines: afterSplit})
	p.ok(err)
	commits, err := s.ReadTailCommits(p.ctx, tail)
	p.ok(err)
	return tail, len(commits.XIDs) > 0
}

// promote makes a standby a solo primary on the expected timeline, and returns the switch point.
func (p *pgPair) promote(s pgServer, wantTimeline uint32) record.LSN {
	p.Helper()
	p.epoch++
	p.freeze(s)
	timeline, switchLSN, err := s.Promote(p.ctx, p.epoch)
	p.ok(err)
	p.equal("the new timeline", timeline, wantTimeline)

	p.ok(s.ConnectSolo(p.ctx))
	p.ok(s.EnsureSlot(p.ctx))
	return switchLSN
}

// commit returns a position after all WAL that was flushed before a new commit. A real server writes
// WAL by itself, so the end of the commit is unknown.
func (p *pgPair) commit(s pgServer) record.LSN {
	p.Helper()
	o := p.observe(s)
	p.ok(s.CommitEpoch(p.ctx, p.epoch, "node", o.Timeline))
	return o.FlushLSN + 1
}

// commitLocally is commit without the wait for the standby.
func (p *pgPair) commitLocally(s pgServer) record.LSN {
	p.Helper()
	flushed := p.observe(s).FlushLSN
	p.ok(s.Probe(p.ctx))
	return flushed + 1
}

// commitWaits requires that a commit is not acknowledged. It stays in progress.
func (p *pgPair) commitWaits(s pgServer) {
	p.Helper()
	timeline := p.observe(s).Timeline
	ctx, cancel := context.WithTimeout(p.ctx, 300*ms)
	defer cancel()
	p.fails(s.CommitEpoch(ctx, p.epoch, "node", timeline), postgres.ErrUnknownOutcome)
}

// follow makes the primary's commits wait for the standby.
func (p *pgPair) follow(standby, primary pgServer) {
	p.Helper()
	p.ok(standby.Follow(p.ctx))
	p.ok(primary.DisconnectSolo(p.ctx))
	proven, err := primary.ProveSync(p.ctx)
	p.ok(err)
	p.awaitReplay(standby, proven)
}

func (p *pgPair) awaitReplay(s pgServer, at record.LSN) {
	p.Helper()
	testenv.Until(p, "the standby has replayed the WAL", func() bool { return p.observe(s).ReplayLSN >= at })
}

// awaitCheckpoint waits for the checkpoint after a promotion. Until the next one, minutes later, no
// page on the disk is newer than the WAL so far.
func (p *pgPair) awaitCheckpoint(s pgServer) {
	p.Helper()
	if p.isModel { // it has no checkpoints
		return
	}

	timeline := p.observe(s).Timeline
	testenv.Until(p, "a checkpoint is written", func() bool { return p.inspect(s).CheckpointTimeline == timeline })
}

// pair makes a the primary on timeline 2, and b its synchronous standby.
func (p *pgPair) pair() {
	p.Helper()
	p.start(p.a)
	p.promote(p.a, 2)
	p.ok(p.b.Clone(p.ctx, "", nil))
	p.start(p.b)
	p.follow(p.b, p.a)
}

// diverge pairs the servers, and restarts a with a commit that the frozen b lacks.
func (p *pgPair) diverge() (frozen record.LSN) {
	p.Helper()
	p.pair()
	frozen = p.freeze(p.b)
	p.commitLocally(p.a)
	p.stop(p.a)
	p.start(p.a)
	return frozen
}

// isClosed reports whether the channel is closed.
func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// errorOf drops a call's result.
func errorOf[T any](_ T, err error) error { return err }

func (p *pgPair) promoteError(s pgServer) error {
	_, _, err := s.Promote(p.ctx, p.epoch+1)
	return err
}
