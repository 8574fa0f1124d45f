package explore

import (
	"slices"

	"kineshim/failover/decide"
	"kineshim/failover/state"
	"kineshim/internal/record"
)

// kind says when the search may take a move.
type kind int

const (
	// A step is what the cluster does by itself. The first possible one is in turn.
	step kind = iota
	// An election is in turn for either server, when no step is possible.
	election
	// A pause lets time pass, when nothing else happens by itself.
	pause
	// A repair ends a fault. It is in turn whenever a pause is.
	repair
	// A fault may happen at any moment. Operators' requests count as faults.
	fault
)

// move leads from one world to the next.
type move struct {
	kind kind
	// name is its line in a trace. Moves that only bring news have none.
	name func(*world) string
	when func(*world) bool
	do   func(*world)
}

// serverMove is a move that either server can take. Its name follows the server's.
type serverMove struct {
	kind kind
	name string
	when func(*world, *node) bool
	do   func(*world, *node)
}

func named(name string) func(*world) string { return func(*world) string { return name } }

func always(*world) bool { return true }

// forBoth returns each move once for each server.
func forBoth(templates ...serverMove) (moves []move) {
	for _, t := range templates {
		for i, server := range names {
			m := move{
				kind: t.kind,
				when: func(w *world) bool { return t.when(w, &w.nodes[i]) },
				do:   func(w *world) { t.do(w, &w.nodes[i]) },
			}
			if t.name != "" {
				m.name = named(server + t.name)
			}
			moves = append(moves, m)
		}
	}
	return moves
}

// allMoves is sorted by kind, and the steps by their turn.
var allMoves = slices.Concat(steps(), pauses(), repairs(), faults())

// steps has the agents act before they get news, so that they decide on the oldest possible facts.
func steps() []move {
	first := forBoth(
		serverMove{step, " continues the requested procedure", hasRequest, (*world).continueRequest},
		serverMove{step, " begins a client's write", (*world).clientWouldWrite, (*world).clientWrites},
		serverMove{step, " receives WAL", (*world).hasWALToReceive, (*world).receiveWAL},
		serverMove{step, "'s rebuild ends", isCopying, (*world).finishRebuild},
	)
	observations := forBoth(serverMove{step, "", postgresRuns, (*world).observe})
	exchange := []move{{step, nil, always, (*world).exchange}}
	elections := forBoth(serverMove{election, " is elected", (*world).mayBeElected, (*world).elect})

	return slices.Concat(first, plannedActions(), observations, exchange, elections)
}

func plannedActions() (moves []move) {
	for i, server := range names {
		for _, lane := range lanes {
			moves = append(moves, move{
				kind: step,
				name: func(w *world) string { return server + ": " + w.nodes[i].step(lane).Rule },
				when: func(w *world) bool { return w.mayPerform(&w.nodes[i], lane) },
				do:   func(w *world) { w.perform(&w.nodes[i], lane) },
			})
		}
	}
	return moves
}

func pauses() []move {
	return []move{
		{pause, named("1 s passes"), always, func(w *world) { w.pause(shortPause) }},
		{pause, named("up to 21 s pass"), always, func(w *world) { w.pause(longPause) }},
	}
}

func repairs() []move {
	isOff := func(_ *world, n *node) bool { return !n.running }
	isHindered := func(_ *world, n *node) bool { return n.db.hung || n.db.startIsSlow || n.db.startFails }
	unhinder := func(_ *world, n *node) { n.db.hung, n.db.startIsSlow, n.db.startFails = false, false, false }

	inDoubt := func(w *world) bool { return w.raft.inDoubt != nil }
	mayBeDropped := func(w *world) bool { return inDoubt(w) && w.raft.leader == nobody }
	mayResume := func(w *world) bool { return w.takesCommands() && w.raft.committed.Paused }

	return append(forBoth(
		serverMove{repair, " boots", isOff, (*world).boot},
		serverMove{repair, "'s PostgreSQL works again", isHindered, unhinder},
	), []move{
		{repair, named("the link is back"),
			func(w *world) bool { return w.linkCut }, func(w *world) { w.linkCut = false }},
		{repair, named("the witness is back"),
			func(w *world) bool { return w.witnessDown }, func(w *world) { w.witnessDown = false }},
		{repair, named("the proposal is committed"), inDoubt, func(w *world) { w.commit(w.raft.inDoubt) }},
		{repair, named("the proposal is dropped"), mayBeDropped, (*world).dropProposal},
		{repair, named("failover is resumed"), mayResume, func(w *world) { w.command(record.Resume) }},
	}...)
}

func faults() []move {
	hang := func(_ *world, n *node) { n.db.hung = true }
	delayStart := func(_ *world, n *node) { n.db.startIsSlow = true }
	failStart := func(_ *world, n *node) { n.db.startFails = true }
	mayPause := func(w *world) bool { return w.takesCommands() && !w.raft.committed.Paused }

	return slices.Concat(interruptions(), forBoth(
		serverMove{fault, "'s PostgreSQL hangs", postgresAnswers, hang},
		serverMove{fault, "'s PostgreSQL starts slowly", isStarting, delayStart},
		serverMove{fault, "'s PostgreSQL fails to start", isStarting, failStart},
		serverMove{fault, "'s proposal times out", proposes, (*world).proposeInDoubt},
		serverMove{fault, " loses the leadership during its proposal", proposes, func(w *world, n *node) {
			w.proposeInDoubt(n)
			w.raft.leader = nobody
		}},
		serverMove{fault, " is asked to stop", takesRequests, begin(leave)},
		serverMove{fault, " is asked to switch over", primaryTakesRequests, begin(switchOver)},
		serverMove{fault, " is asked to shut both down", primaryTakesRequests, begin(pairForShutdown)},
	), []move{
		{fault, named("the link is cut"),
			func(w *world) bool { return !w.linkCut }, func(w *world) { w.linkCut = true }},
		{fault, named("the witness fails"),
			func(w *world) bool { return !w.witnessDown }, func(w *world) { w.witnessDown = true }},
		{fault, named("failover is paused"), mayPause, func(w *world) { w.command(record.Pause) }},
	})
}

// interruptions are the faults that end a PostgreSQL. Each exists a second time, with a disk that
// loses WAL.
func interruptions() (moves []move) {
	bothRun := func(w *world, n *node) bool { return n.running && w.other(n).running }
	powerBothOff := func(w *world, n *node) {
		w.powerOff(n)
		w.powerOff(w.other(n))
	}

	for _, honest := range []serverMove{
		{fault, "'s PostgreSQL crashes", postgresRuns, (*world).exit},
		{fault, " loses power", func(_ *world, n *node) bool { return n.running }, (*world).powerOff},
		{fault, " loses power with the other server", bothRun, powerBothOff},
	} {
		lossy := serverMove{
			kind: fault,
			name: honest.name + ", and its disk loses WAL",
			when: func(w *world, n *node) bool { return honest.when(w, n) && w.mayLoseWAL(n) },
			do: func(w *world, n *node) {
				w.loseWAL(n)
				honest.do(w, n)
			},
		}
		moves = append(moves, forBoth(honest, lossy)...)
	}
	return moves
}

// mayLoseWAL allows one faulty disk in a history.
func (w *world) mayLoseWAL(n *node) bool {
	return w.ledger.faultyDisk != w.other(n).id && n.db.wal.withoutNewest(w.ledger.acknowledged) != nil
}

func (w *world) loseWAL(n *node) {
	rest := n.db.wal.withoutNewest(w.ledger.acknowledged)
	w.noteTruncation(n, n.db.wal.writes()&^rest.writes())
	n.db.wal = rest
}

func (w *world) proposeInDoubt(n *node) {
	for _, server := range w.both() {
		server.excusesIfDropped = server.excuses
	}
	w.raft.inDoubt = w.appendEntry(n)
}

func (w *world) dropProposal() {
	for _, n := range w.both() {
		n.excuses = n.excusesIfDropped
	}
	w.raft.inDoubt = nil
}

func (w *world) takesCommands() bool { return w.raft.leader != nobody && w.raft.inDoubt == nil }

// command commits an operator's command, which the record must allow.
func (w *world) command(kind record.Kind) {
	rec := w.raft.committed
	w.commit(rec.apply(record.Command{Kind: kind, Epoch: rec.Epoch, By: names[w.raft.leader]}))
}

func begin(kind requestKind) func(*world, *node) {
	return func(_ *world, n *node) { n.request = request{kind: kind} }
}

func postgresRuns(_ *world, n *node) bool    { return n.db.up }
func postgresAnswers(_ *world, n *node) bool { return n.db.up && !n.db.hung }
func isCopying(_ *world, n *node) bool       { return n.db.copying }
func hasRequest(_ *world, n *node) bool      { return n.request.kind != noRequest }
func takesRequests(_ *world, n *node) bool   { return n.running && n.request.kind == noRequest }

func primaryTakesRequests(w *world, n *node) bool {
	return takesRequests(w, n) && n.process.record.Primary == n.name()
}

func isStarting(_ *world, n *node) bool {
	return n.step(state.PostgresLane).Action == decide.Start && !n.db.startFails
}

func proposes(w *world, n *node) bool {
	return n.step(state.RaftLane).Action == decide.Propose && w.raft.inDoubt == nil
}
