package sim

import (
	"kineshim/internal/damage"
	"kineshim/internal/record"
	"kineshim/postgres"
	"kineshim/testkit/testenv"
)

// sequence is a list of calls to datanode.Postgres, with the roles, timelines, orders of positions
// and errors that result. The model and a real PostgreSQL must both follow it. Where they differ, it
// asks p.isModel, and gives the reason.
type sequence struct {
	name string
	run  func(*pgPair)
}

var sequences = []sequence{
	{"a new database starts as a standby", func(p *pgPair) {
		p.fails(p.a.InitDB(p.ctx), postgres.ErrExists)
		p.start(p.a)
		p.fails(p.a.Start(p.ctx, nil), postgres.ErrRunning)
		standby := p.observe(p.a)
		p.equal("InRecovery", standby.InRecovery, true)
		p.equal("Timeline", standby.Timeline, uint32(1))
		p.equal("FlushLSN", standby.FlushLSN, record.LSN(0))
		p.equal("the frozen position", p.freeze(p.a), standby.ReplayLSN)

		switchLSN := p.promote(p.a, 2)
		primary := p.observe(p.a)
		p.equal("the switch point", switchLSN, standby.ReplayLSN)
		p.equal("InRecovery", primary.InRecovery, false)
		p.equal("Timeline", primary.Timeline, uint32(2))
		p.equal("ReplayLSN", primary.ReplayLSN, record.LSN(0))
		p.before(switchLSN, primary.FlushLSN)

		want := postgres.Promotion{Epoch: 1, FromTimeline: 1, Timeline: 2, SwitchLSN: switchLSN}
		p.equal("the marker", p.inspect(p.a).Promotion, want)
	}},
	{"a stopped server refuses calls", func(p *pgPair) {
		p.fails(errorOf(p.a.Observe(p.ctx)), postgres.ErrNotRunning)
		p.fails(errorOf(p.a.Freeze(p.ctx)), postgres.ErrNotRunning)
		p.fails(errorOf(p.a.OpenSentinel(p.ctx)), postgres.ErrNotRunning)
		p.fails(p.a.Follow(p.ctx), postgres.ErrNotRunning)
		p.fails(p.promoteError(p.a), postgres.ErrNotRunning)
		p.fails(p.a.Probe(p.ctx), postgres.ErrNotRunning)
		p.fails(p.a.ConnectSolo(p.ctx), postgres.ErrNotRunning)
		p.fails(p.a.StopFast(p.ctx), postgres.ErrNotRunning)
		p.ok(p.a.DisconnectSolo(p.ctx))
		p.stop(p.a)

		p.equal("Exists", p.inspect(p.b).Exists, false)
		p.fails(p.b.Start(p.ctx, nil), postgres.ErrDataIncomplete)
		p.fails(p.b.Rewind(p.ctx, nil), postgres.ErrDataIncomplete)

		// Only the model says why, with ErrNoPeer. The agent asks for that only after a rewind.
		p.equal("a clone without a peer fails", p.b.Clone(p.ctx, "", nil) != nil, true)
	}},
	{"each role refuses the calls of the other", func(p *pgPair) {
		p.pair()
		p.fails(errorOf(p.a.Freeze(p.ctx)), postgres.ErrNotStandby)
		p.fails(p.a.Follow(p.ctx), postgres.ErrNotStandby)
		p.fails(p.a.CheckUpstream(p.ctx), postgres.ErrNotStandby)
		p.fails(p.promoteError(p.a), postgres.ErrNotStandby)

		p.fails(p.b.ConnectSolo(p.ctx), postgres.ErrNotPrimary)
		p.fails(p.b.EnsureSlot(p.ctx), postgres.ErrNotPrimary)
		p.fails(p.b.Probe(p.ctx), postgres.ErrNotPrimary)
		p.fails(p.b.CommitEpoch(p.ctx, p.epoch, "node", 2), postgres.ErrNotPrimary)
		p.fails(errorOf(p.b.ProveSync(p.ctx)), postgres.ErrNotPrimary)
		p.fails(p.promoteError(p.b), postgres.ErrNotFrozen)
		p.fails(p.b.Clone(p.ctx, "", nil), postgres.ErrRunning)
		p.fails(p.b.Rewind(p.ctx, nil), postgres.ErrRunning)

		p.ok(p.b.DisconnectSolo(p.ctx))
		p.ok(p.b.EndSessions(p.ctx))
		p.ok(p.b.StopFast(p.ctx))
		p.fails(p.a.StopFast(p.ctx), postgres.ErrNotStandby)
	}},
	{"a commit waits until the primary is solo", func(p *pgPair) {
		p.start(p.a)
		p.promote(p.a, 2)
		p.fails(errorOf(p.a.ProveSync(p.ctx)), postgres.ErrSoloConnected)
		p.fails(errorOf(p.a.AwaitStandby(p.ctx)), postgres.ErrSoloConnected)

		lost := p.a.SoloLost()
		p.ok(p.a.DisconnectSolo(p.ctx))
		p.equal("SoloLost is closed", isClosed(lost), true)
		p.equal("SoloConnected", p.a.SoloConnected(), false)
		p.commitWaits(p.a)
		probed := p.commitLocally(p.a)
		p.notAfter(probed, p.observe(p.a).FlushLSN)

		p.ok(p.a.ConnectSolo(p.ctx))
		p.commit(p.a)
	}},
	{"a frozen standby receives nothing", func(p *pgPair) {
		p.pair()
		p.equal("the walreceiver", p.observe(p.b).WalReceiver.Status, "streaming")
		committed := p.commit(p.a)
		frozen := p.freeze(p.b)
		p.notAfter(committed, frozen)
		p.equal("the walreceiver", p.observe(p.b).WalReceiver, postgres.WalReceiver{})

		p.commitLocally(p.a)
		p.commitWaits(p.a)
		p.before(frozen, p.observe(p.a).FlushLSN)
		p.equal("the frozen position", p.freeze(p.b), frozen)
		p.ok(p.b.CheckUpstream(p.ctx))

		p.follow(p.b, p.a)
		p.before(frozen, p.freeze(p.b))
	}},
	{"a promotion replays all WAL, although replay was paused", func(p *pgPair) {
		p.pair()
		p.b.pauseReplay()
		testenv.Until(p, "replay is paused", func() bool { return p.observe(p.b).ReplayPaused })
		committed := p.commit(p.a)
		p.commit(p.a) // the pause may have begun after the next record
		p.stop(p.a)

		frozen := p.freeze(p.b)
		paused := p.observe(p.b)
		p.before(paused.ReplayLSN, paused.ReceiveLSN)
		p.equal("the frozen position", frozen, paused.ReceiveLSN)

		switchLSN := p.promote(p.b, 3)
		p.notAfter(committed, switchLSN)
		p.before(paused.ReplayLSN, switchLSN)
		p.notAfter(switchLSN, frozen) // a partial record may follow
	}},
	{"a promotion ends the WAL before a corrupt record, which only the check reports", func(p *pgPair) {
		p.pair()
		p.b.pauseReplay()
		testenv.Until(p, "replay is paused", func() bool { return p.observe(p.b).ReplayPaused })
		p.commit(p.a)
		var committed record.LSN
		p.b.corruptWAL(func() record.LSN { committed = p.commit(p.a); return committed })
		p.commit(p.a)
		p.stop(p.a)

		p.equal("the check before the freeze finds it", damage.In(p.b.CheckWAL(p.ctx)).IsCorruptWAL(), true)
		frozen, err := p.b.Freeze(p.ctx)
		p.ok(err)
		p.ok(p.b.ResumeReplay(p.ctx))
		err = p.b.CheckWAL(p.ctx)
		p.equal("the check reports corrupt WAL", damage.In(err).IsCorruptWAL(), true)
		corruptAt, end := damage.In(err).Unreplayable()
		p.equal("the finding's end", end, frozen)
		p.before(corruptAt, committed)
		p.before(committed, frozen)

		timeline, switchLSN, err := p.b.Promote(p.ctx, p.epoch+1)
		p.ok(err)
		p.equal("the new timeline", timeline, uint32(3))
		p.notAfter(switchLSN, corruptAt)
	}},
	{"a primary restarts as a standby", func(p *pgPair) {
		p.start(p.a)
		p.promote(p.a, 2)
		sentinel, err := p.a.OpenSentinel(p.ctx)
		p.ok(err)
		defer sentinel.Close()
		committed, exited := p.commit(p.a), p.a.Exited()

		p.stop(p.a)
		p.before(p.inspect(p.a).MinRecovery, committed) // 0, or the promotion's until its checkpoint ends
		p.equal("Exited is closed", isClosed(exited), true)
		p.equal("SoloConnected", p.a.SoloConnected(), false)
		testenv.Until(p, "the sentinel has ended", func() bool { return !sentinel.Alive() })

		p.start(p.a)
		o := p.observe(p.a)
		p.equal("InRecovery", o.InRecovery, true)
		p.equal("Timeline", o.Timeline, uint32(2))
		p.equal("ReceiveLSN", o.ReceiveLSN, record.LSN(0))
		p.equal("the marker's epoch", p.inspect(p.a).Promotion.Epoch, p.epoch)
		p.notAfter(committed, o.ReplayLSN)
		p.equal("the switch point", p.promote(p.a, 3), o.ReplayLSN)
	}},
	{"a former primary is rewound", func(p *pgPair) {
		frozen := p.diverge()
		switchLSN := p.promote(p.b, 3)
		p.notAfter(switchLSN, frozen)
		p.fails(p.a.CheckUpstream(p.ctx), postgres.ErrDiverged)

		tail, hasCommits := p.findTail(p.a, false)
		want := postgres.Tail{Timeline: 2, LastTimeline: 2, Fork: switchLSN, End: p.observe(p.a).ReplayLSN}
		p.equal("the tail", tail, want)
		p.equal("the tail has commits", hasCommits, true)

		p.ok(p.a.StopFast(p.ctx))
		p.ok(p.a.Rewind(p.ctx, nil))
		p.equal("NeedsUpstream", p.inspect(p.a).NeedsUpstream, true)
		p.equal("the marker", p.inspect(p.a).Promotion, postgres.Promotion{})

		p.start(p.a)
		p.equal("NeedsUpstream", p.inspect(p.a).NeedsUpstream, false)
		p.follow(p.a, p.b)
		p.awaitReplay(p.a, p.commit(p.b))
		p.equal("Timeline", p.observe(p.a).Timeline, uint32(3))
	}},
	{"a rewind needs a primary, and leaves its standby alone", func(p *pgPair) {
		p.pair()
		p.ok(p.b.StopFast(p.ctx))
		p.ok(p.b.Rewind(p.ctx, nil))
		p.equal("NeedsUpstream", p.inspect(p.b).NeedsUpstream, false)

		p.stop(p.a)
		p.fails(p.b.Rewind(p.ctx, nil), postgres.ErrNoPeer)
		p.start(p.a)
		p.fails(p.b.Rewind(p.ctx, nil), postgres.ErrNoPeer)
		p.equal("Complete", p.inspect(p.b).Complete, true)
	}},
	{"a standby follows a restarted primary to its next timeline", func(p *pgPair) {
		frozen := p.diverge()
		p.before(frozen, p.promote(p.a, 3))
		p.ok(p.b.CheckUpstream(p.ctx))
		tail, hasCommits := p.findTail(p.b, false)
		p.equal("the tail's end", tail.End, tail.Fork)
		p.equal("the tail has commits", hasCommits, false)

		p.follow(p.b, p.a)
		p.awaitReplay(p.b, p.commit(p.a))
		p.equal("Timeline", p.observe(p.b).Timeline, uint32(3))
		p.promote(p.b, 4)
	}},
	{"a fallback skips a timeline that never served", func(p *pgPair) {
		p.diverge()
		left := p.promote(p.a, 3)
		p.commit(p.a)
		p.stop(p.a)

		p.ok(p.b.SkipTimelines(p.ctx, 1))
		p.ok(p.b.SkipTimelines(p.ctx, 1))
		switchLSN := p.promote(p.b, 4)
		p.start(p.a)
		p.fails(p.a.CheckUpstream(p.ctx), postgres.ErrDiverged)

		tail, _ := p.findTail(p.a, false)
		p.equal("the tail", tail, postgres.Tail{Timeline: 2, LastTimeline: 2, Fork: switchLSN, End: left})
	}},
	{"both sides of a split begin the same timeline", func(p *pgPair) {
		p.diverge()
		p.promote(p.a, 3)
		p.commit(p.a)
		switchLSN := p.promote(p.b, 3)
		p.stop(p.a)
		p.start(p.a)

		want := postgres.Tail{Timeline: 2, LastTimeline: 3, Fork: switchLSN, End: p.observe(p.a).ReplayLSN}
		tail, _ := p.findTail(p.a, false)
		p.equal("the tail without a known split", tail, want)
		tail, hasCommits := p.findTail(p.a, true)
		p.equal("the tail", tail, want)
		p.equal("the tail has commits", hasCommits, true)

		p.stop(p.a)
		p.ok(p.a.Clone(p.ctx, "", nil))
		p.equal("the marker", p.inspect(p.a).Promotion, postgres.Promotion{})
		p.start(p.a)
		p.follow(p.a, p.b)
	}},
	{"a primary restarts with truncated WAL", func(p *pgPair) {
		p.pair()
		p.awaitCheckpoint(p.a)
		end := p.observe(p.a).FlushLSN
		p.commit(p.a)
		p.stop(p.a)
		p.a.truncateWAL(2, end)

		p.start(p.a)
		p.equal("ReplayLSN", p.observe(p.a).ReplayLSN, end)
		p.before(end, p.freeze(p.b))

		p.equal("the switch point", p.promote(p.a, 3), end)
		p.fails(p.b.CheckUpstream(p.ctx), postgres.ErrDiverged)
		tail, hasCommits := p.findTail(p.b, false)
		p.equal("the tail's beginning", tail.Fork, end)
		p.equal("the tail has commits", hasCommits, true)
	}},
	{"another database is foreign", func(p *pgPair) {
		p.start(p.a)
		p.promote(p.a, 2)
		p.ok(p.b.InitDB(p.ctx))
		p.fails(p.b.Rewind(p.ctx, nil), postgres.ErrForeign)

		p.start(p.b)
		p.fails(p.b.CheckUpstream(p.ctx), postgres.ErrForeign)
	}},
	{"a backend crashes", func(p *pgPair) {
		p.start(p.a)
		p.promote(p.a, 2)
		sentinel, err := p.a.OpenSentinel(p.ctx)
		p.ok(err)
		defer sentinel.Close()

		p.a.crashBackend()
		testenv.Until(p, "the sentinel has ended", func() bool { return !sentinel.Alive() })
		testenv.Until(p, "the primary isn't solo", func() bool { return !p.a.SoloConnected() })

		// The real server exits, which is the fault kill-postgres. The model behaves as with
		// restart_after_crash=on, because nothing else tests the sentinel without an exit.
		if p.isModel {
			p.equal("InRecovery", p.observe(p.a).InRecovery, false)
			return
		}
		testenv.Until(p, "PostgreSQL has exited", func() bool { return isClosed(p.a.Exited()) })
	}},
	{"an earlier epoch is committed", func(p *pgPair) {
		p.epoch = 5
		p.start(p.a)
		p.promote(p.a, 2)
		p.commit(p.a)
		err := p.a.CommitEpoch(p.ctx, p.epoch-1, "node", 2)

		// The model stores no epoch, so the simulation shows that the rules are safe without this check.
		if p.isModel {
			p.ok(err)
			return
		}
		p.fails(err, postgres.ErrLaterEpoch)
	}},
}
