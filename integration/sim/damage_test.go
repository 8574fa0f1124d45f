package sim

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/failover/state"
	"kineshim/internal/damage"
	"kineshim/postgres"
	pb "kineshim/proto"
)

// This file has the model of damaged data, and its scenarios.

const checkTakes, extentTakes, scrubTakes = 50 * ms, 20 * ms, 500 * ms

// defect is what is wrong with a data directory.
type defect int

const (
	intact defect = iota
	// badPage and badApplicationPage: reads fail, and the scrub of the files finds them. Nothing else
	// reads badTemplatePage.
	badPage
	badApplicationPage
	badTemplatePage
	// badTablePage: the table doesn't match its digests.
	badTablePage
	// lostLastRow: it does, and only the other node's table shows the loss.
	lostLastRow
	// badCatalog: statements on the table fail with an error that isn't a symptom.
	badCatalog
	// failingQueries: PostgreSQL starts and replicates, but each observation fails, as after zeros in
	// pg_xact.
	failingQueries
	// pagesBeyondWAL: pages are newer than the end of the WAL. Only the scrub of the files finds that.
	pagesBeyondWAL
	// corruptRecord: a standby can't replay all the WAL that it has flushed.
	corruptRecord
	// missingWAL and badControlFile keep PostgreSQL from starting.
	missingWAL
	badControlFile
)

// tableError is the result of loading the table.
func (d *dataDir) tableError() error {
	switch d.damage {
	case badTablePage:
		return damage.Finding{Scope: damage.Keys, What: "the keys don't match their digest"}
	case badCatalog:
		return &pgconn.PgError{Code: "42883", Message: "operator does not exist"}
	}
	return nil
}

func (e *engine) CheckTable(ctx context.Context, _ bool) error {
	return e.server().query(ctx, checkTakes, e.p.m.pg.dir.tableError)
}

func (e *engine) RecheckTable(ctx context.Context, _ damage.Check, _ bool) error {
	return e.CheckTable(ctx, true)
}

func (e *engine) ScrubTable(ctx context.Context, _ damage.Pace, _ damage.Progress) (bool, error) {
	return true, damage.FoundBy(damage.Memory, e.server().query(ctx, scrubTakes, e.p.m.pg.dir.tableError))
}

func (e *engine) TableExtent(ctx context.Context) (extent state.Extent, err error) {
	db := e.p.m.pg
	err = e.server().query(ctx, extentTakes, func() error {
		visible := db.w.wal.at(db.dir.tip, db.replayed())
		extent = state.Extent{Row: int64(db.w.wal[visible].revision), LSN: db.dir.lsn(db.w.wal[visible].depth)}
		if db.dir.damage == lostLastRow {
			extent.Row--
		}
		return nil
	})
	return extent, err
}

func (e *engine) SalvageTable(ctx context.Context) error {
	return e.server().asPrimary(ctx, func() { e.p.m.pg.dir.damage = intact })
}

func (*engine) ReindexTable(context.Context) error { return nil }

func (*engine) ReplicaLoaded() bool { return true }
func (*engine) DropReplica()        {}

func (s server) Symptoms(ctx context.Context) (count int64, err error) {
	err = s.query(ctx, 0, func() error {
		if d := &s.db.dir; d.damage == badPage || d.damage == badApplicationPage {
			count = int64(s.db.depth())
		}
		return nil
	})
	return count, err
}

var scopeOfPage = map[defect]damage.Scope{
	badPage: damage.Files, badApplicationPage: damage.Applications, badTemplatePage: damage.Templates,
	pagesBeyondWAL: damage.Files,
}

func (s server) Scrub(ctx context.Context, q damage.Request) (r damage.Report) {
	covered := func(f damage.Finding) bool { return q.Covers != damage.OwnDatabases || f.Scope == damage.Files }
	r.OwnErr = s.query(ctx, scrubTakes, func() error {
		page := damage.Finding{Scope: scopeOfPage[s.db.dir.damage], What: "invalid page", Check: damage.FileScrub}
		r.Found = damage.Verdict{}.With(page).Where(covered)
		r.Withdrawn = q.Known.Without(page).Where(covered)
		return nil
	})
	s.noteScrub(r.OwnErr)
	return r
}

func (s server) noteScrub(err error) {
	s.m.w.locked(func() { s.db.scrubFailed = s.db.scrubFailed || err != nil })
}

func (s server) MarkDamaged(v damage.Verdict) error   { return s.mark(func() { s.db.dir.found = v }) }
func (s server) MarkRepaired(r postgres.Repair) error { return s.mark(func() { s.db.repair = r }) }

func (s server) mark(write func()) error {
	s.m.w.locked(func() {
		if s.alive() {
			write()
		}
	})
	return nil
}

func (s server) CheckEpochCommits(ctx context.Context) error {
	return s.query(ctx, 0, func() error {
		if s.db.dir.damage == failingQueries {
			return damage.Finding{Scope: damage.Files, What: "pg_xact has lost commits", Check: damage.FileScrub}
		}
		return nil
	})
}

func (server) Reindex(context.Context, []damage.Place) error { return nil }

func (server) RepairCatalogs(context.Context) error { return nil }

func (s server) PromoteToRepair(ctx context.Context, epoch uint64) error {
	_, _, err := s.Promote(ctx, epoch)
	return errors.Join(err, s.StopImmediate(context.WithoutCancel(ctx)))
}
func (server) MarkVerified(postgres.Verified) error { return nil }
func (server) DiscardPrevious() error               { return nil }
func (server) SetPreviousAside() error              { return nil }
func (server) NextSetAside() string                 { return "pgdata.kept" }
func (server) ListSetAside() ([]string, error)      { return nil, nil }

// whileRunning returns an injector that damages the data of a running node, if the other one has
// everything.
func whileRunning(d defect) injector {
	return once(func(m *machine) {
		if m.w.expendable(m) {
			m.change(func() { m.pg.dir.damage, m.pg.unread = d, true })
		}
	})
}

// spoil damages the machine's data, whatever the other node has.
func (m *machine) spoil(with defect) { m.damage(func(_ *world, d *dataDir) { d.damage = with }) }

// restoreBackup stands for the operator who repairs the only copy that the record relies on.
func (m *machine) restoreBackup() {
	if m.pg == nil || m.w.record().InSyncHas(m.other().name) {
		return
	}
	m.change(func() { m.pg.dir.damage, m.pg.dir.found = intact, nil })
	if m.process != nil {
		m.process.agent.ClearDamage()
		m.process.agent.RequestScrub() // as after every restore
	}
}

func (m *machine) acceptLoss() {
	m.command(10*second, func(ctx context.Context, p *process) bool {
		r, _ := p.control.AcceptLoss(ctx, &pb.AcceptLossRequest{})
		return r.GetDone()
	})
}

// keepsData requires that the machine isn't rebuilt for a while.
func (m *machine) keepsData(d time.Duration) {
	m.w.stays(m.name+" keeps its data", d, func() bool {
		return m.pg.dir.complete && !m.wants("rebuild-by-clone")() && !m.wants("rebuild-by-rewind")()
	})
}

// restartsDamaged has a lead after a power cut that has damaged its data. b must serve.
func (w *world) restartsDamaged(with defect) {
	w.blackout()
	w.a.spoil(with)
	marker := w.a.pg.dir.marker
	on(w.a, w.w)
	w.await("a leads", 10*second, w.a.leads)
	on(w.b)
	w.b.takesOver(20 * second)
	w.require(w.a.pg.dir.marker == marker, "the damaged data was promoted")
	w.b.rearms()
}

var damageScenarios = []scenario{
	{"a restarted primary has wrong keys", func(w *world) { w.restartsDamaged(badTablePage) }},
	{"a restarted primary has lost its last row", func(w *world) { w.restartsDamaged(lostLastRow) }},
	{"a restarted primary has lost a page of its catalog", func(w *world) { w.restartsDamaged(badCatalog) }},
	{"a restarted standby has wrong keys", func(w *world) { w.standbyIsCloned("bad-table-page") }},
	{"a running standby has lost its last row", func(w *world) {
		w.a.stickWriter() // or the next row would replace it
		w.b.spoil(lostLastRow)
		w.await("b is cloned", time.Minute, w.b.wants("rebuild-by-clone"))
	}},
	{"a scrub finds damage that nothing reads", func(w *world) {
		w.b.suffer("unread-table-page", 0)
		w.await("b is cloned", 20*second, w.b.wants("rebuild-by-clone"))
	}},
	{"a standby takes over and can't serve", func(w *world) {
		w.b.suffer("unread-table-page", 0)
		off(w.a)
		w.await("b gives up its epoch", 10*second, func() bool { return w.record().Provisional() })
		on(w.a)
		w.a.takesOver(20 * second)
		w.require(w.check.forced == 0, "revisions have jumped")
	}},
	{"a standby takes over from a primary with less WAL, and can't serve", func(w *world) {
		w.b.suffer("unread-table-page", 0)
		off(w.a)
		w.a.damage(shortenWAL)
		on(w.a)
		w.await("b gives up its epoch", 20*second, func() bool { return w.record().Provisional() })
		w.staysUnavailable(time.Minute)
	}},
	{"a primary that has never served isn't copied", func(w *world) {
		w.loseStandby()
		off(w.a)
		w.a.spoil(badCatalog)
		on(w.a, w.b)
		w.b.keepsData(time.Minute)
	}},
	{"a damaged primary isn't copied over other data", func(w *world) {
		w.loseStandby()
		w.a.spoil(badPage)
		w.sleep(10 * second)
		w.a.loseSlot()
		on(w.b)
		w.b.keepsData(time.Minute)
		w.a.takesOver(second)
	}},
	{"a standby without data clones a damaged primary once", func(w *world) {
		w.loseStandby()
		w.a.spoil(badPage)
		w.b.damage(func(_ *world, d *dataDir) { *d = dataDir{} })
		w.sleep(10 * second)
		on(w.b)
		w.await("b streams", 20*second, func() bool { return w.b.pg.up && w.b.pg.receiver != nil })
		w.b.keepsData(time.Minute)
		w.require(w.b.pg.receiver != nil, "b doesn't stream")
	}},
	{"the only copy has wrong keys", func(w *world) {
		w.loseStandby()
		off(w.a)
		w.a.spoil(badTablePage)
		on(w.a)
		w.staysUnavailable(time.Minute)
		w.a.acceptLoss()
		w.a.takesOver(10 * second)
	}},
	{"both copies have a damaged application's page", func(w *world) {
		w.a.spoil(badApplicationPage)
		w.b.spoil(badApplicationPage)
		w.sleep(time.Minute)
		w.require(w.armed(), "it isn't armed")
		survivor := w.primary().other()
		off(w.primary())
		survivor.takesOver(10 * second)
	}},
	{"a standby receives the WAL of its newest pages again, and takes over", func(w *world) {
		w.b.suffer("pages-beyond-wal", 0)
		w.require(w.b.pg.dir.damage == pagesBeyondWAL, "b has lost no WAL")
		w.b.keepsData(20 * second)
		w.require(w.b.pg.dir.damage == intact, "b's pages are still newer than its WAL")

		off(w.a)
		w.b.takesOver(10 * second)
	}},
	{"a running primary falls behind its standby", func(w *world) {
		w.a.stickWriter()
		w.sleep(second)
		w.a.damage(func(w *world, d *dataDir) { d.tip = w.wal.at(d.tip, w.wal[d.tip].depth-3) })
		w.b.takesOver(2 * second)
	}},
}
