package explore

import (
	"strconv"

	"kineshim/failover/decide"
	"kineshim/failover/state"
	"kineshim/internal/record"
	"kineshim/postgres"
	pb "kineshim/proto"
)

// actions stands in for package actions. Each is one atomic step, and changes nothing while it has
// to wait.
var actions = map[decide.Action]func(*world, *node){
	decide.Start:   (*world).start,
	decide.Stop:    (*world).stop,
	decide.Freeze:  (*world).freeze,
	decide.Follow:  (*world).follow,
	decide.Promote: (*world).promote,
	decide.Rewind:  (*world).rebuild,
	decide.Clone:   (*world).rebuild,

	decide.OpenSession: func(_ *world, n *node) { n.process.state.SessionOpened() },
	decide.CommitEpoch: func(w *world, n *node) { n.session().EpochCommitted = w.commitsReturn(n) },
	decide.StartEngine: (*world).startEngine,
	decide.Drain:       (*world).drain,

	decide.ConnectSolo:    (*world).connectSolo,
	decide.DisconnectSolo: (*world).disconnectSolo,
	decide.ProveSync:      func(w *world, n *node) { n.session().Proven = w.standbyHasAll(n) },
	decide.EnsureSlot:     func(_ *world, n *node) { n.session().Slot = true },

	decide.Propose:  (*world).propose,
	decide.Settle:   func(_ *world, n *node) { n.pairing = false },
	decide.HandOver: (*world).handOver,
}

// outOfScope says why the model lacks an action. The search fails if a rule asks for one of them.
var outOfScope = map[decide.Action]string{
	decide.InitDB:         "each history starts from an initialized cluster",
	decide.StartFollowing: "no transaction has savepoints, so no snapshot is pending",
	decide.StopWrites:     "it is a step of a major upgrade, which package cutover drives",
	decide.Adopt:          "it is a step of a major upgrade, which package cutover drives",
	decide.DropStale:      "a walsender ends with its connection",
}

func (n *node) session() *state.Session { return &n.process.state.Primary.Session }

// mayPerform reports whether a lane has an action, and isn't blocked.
func (w *world) mayPerform(n *node, lane int) bool {
	action := n.step(lane).Action
	switch {
	case action == decide.None:
		return false
	case lane == state.RaftLane:
		return w.raft.inDoubt == nil
	}
	return !n.db.copying && (!n.db.hung || action == decide.Stop)
}

func (w *world) perform(n *node, lane int) {
	action := n.step(lane).Action
	if do, modeled := actions[action]; modeled {
		do(w, n)
		return
	}
	w.violate("a rule asks for an action that the model lacks: " + string(action))
}

func (w *world) start(n *node) {
	db, s := &n.db, &n.process.state
	switch {
	case !db.complete:
		w.violate("PostgreSQL starts on incomplete data")
	case db.startFails && !db.startFailed:
		db.startFailed = true
		s.Postgres.StartFailed(postgres.ErrNoResources)
	case !db.startFails && !db.startIsSlow:
		db.up, db.startFailed = true, false
		n.inspect()
		s.PostgresStarted(w.now)
		s.Run.Table.Checked = true
		w.observe(n)
	}
}

func (w *world) stop(n *node) {
	s := &n.process.state
	if s.Requests.Drained && n.db.primary && !n.db.hung {
		s.SteppedDown(n.db.wal.end())
	}
	w.exit(n)
}

func (w *world) freeze(n *node) {
	n.db.follows = false
	n.process.state.UpstreamChanged(state.Frozen, w.now)
	n.process.state.Run.Obs.ReceiveLSN = n.db.wal.end()
}

func (w *world) follow(n *node) {
	n.db.follows = true
	n.process.state.UpstreamChanged(state.Following, w.now)
}

func (w *world) promote(n *node) {
	db, s, rec := &n.db, &n.process.state, n.process.record
	timeline := max(db.newestTimeline, db.wal.timeline()+rec.epochState.TimelinesToSkip) + 1

	n.storeRecord()
	s.PromotionBegins()
	s.Promoted(rec.Epoch, timeline, db.wal.end())

	db.wal = db.wal.with(walRecord{timeline: timeline, author: n.id})
	db.primary, db.newestTimeline = true, timeline
	db.marker = postgres.Promotion{Epoch: rec.Epoch, Timeline: timeline}
	w.observe(n)
}

func (w *world) startEngine(n *node) {
	s, rec := &n.process.state, n.process.record
	n.db.revisionsJumped = n.db.revisionsJumped || s.HistoryForked(&rec.Record)
	s.Postgres.ReplicaEpoch, n.session().Engine = rec.Epoch, true
}

func (w *world) drain(n *node) {
	n.session().Engine, n.session().StoppedForHandover = false, true
	n.process.state.Requests.Drained = w.standbyHasAll(n)
}

func (w *world) connectSolo(n *node) {
	if s := &n.process.state; s.BeginSolo(w.env(n)) {
		n.db.acknowledgesAlone = true
		s.SoloConnected(w.now)
	}
}

func (w *world) disconnectSolo(n *node) {
	n.db.acknowledgesAlone = false
	n.process.state.Primary.SoloDisconnected(w.now)
}

// rebuild begins a rewind or a clone. Both destroy the data at once, and finishRebuild ends them.
func (w *world) rebuild(n *node) {
	p, source := &n.process, w.other(n)
	if !w.connected() || source.db.hung {
		return
	}

	refusal := source.process.state.GrantRebuild(&pb.BeginRebuildRequest{
		Node: n.name(), Epoch: p.record.Epoch, Timeline: p.record.Timeline, HasData: n.db.complete,
		Instance: strconv.Itoa(p.instance), Nonce: strconv.Itoa(p.rebuilds),
	}, w.env(source))
	if refusal != "" {
		return
	}

	if p.in.MayHoldLostWrites() {
		w.ledger.saved |= n.db.wal.writes() &^ source.db.wal.writes()
	}
	if n.plan().Postgres.Action == decide.Rewind {
		p.state.Rebuild.RewoundEpoch = p.record.Epoch
	}

	w.judgeRebuild(n)
	n.db.complete, n.db.copying, n.db.wal = false, true, n.db.wal[:1]
	w.exit(n)
}

// finishRebuild leaves the data incomplete if the source has failed meanwhile.
func (w *world) finishRebuild(n *node) {
	db, p, source := &n.db, &n.process, &w.other(n).db
	if w.connected() && source.primary && !source.hung {
		db.complete, db.wal = true, source.wal
		db.newestTimeline, db.marker = source.newestTimeline, postgres.Promotion{}
		p.state.Cloned()
		n.inspect()
	}

	db.copying = false
	p.state.Rebuild.Nonce = strconv.Itoa(p.rebuilds)
	p.rebuilds++
}

func (w *world) propose(n *node) {
	if next := w.appendEntry(n); next != nil {
		w.commit(next)
		n.pairing = n.pairing && n.plan().Raft.Command.Kind != record.Pair
	}
}

// appendEntry returns the record after the planned command; nil if the command is withheld or
// refused.
func (w *world) appendEntry(n *node) *version {
	command := n.plan().Raft.Command
	if command.Kind == record.Pair && !n.process.state.MayPair(w.env(n)) {
		return nil
	}

	next := w.raft.committed.apply(command)
	if next == nil {
		return nil
	}

	n.pairing = n.pairing || command.Kind == record.Pair
	if next.Epoch != command.Epoch {
		w.noteEndOfWait(n)
	}
	return next
}

func (w *world) handOver(n *node) {
	other := w.other(n)
	viaWitness := n.plan().Raft.To == witnessName && !w.witnessDown && other.running
	if w.connected() || viaWitness {
		w.exchange()
		w.elect(other)
	}
}
