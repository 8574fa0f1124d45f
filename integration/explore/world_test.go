package explore

import (
	"time"

	"kineshim/failover/decide"
	"kineshim/failover/state"
)

const (
	witnessName = "witness"
	systemID    = 7
	restartWait = 20 * time.Second
	// nobody stands in for a node's index.
	nobody = -1
)

var (
	names    = [2]string{"node1", "node2"}
	bootedAt = time.Unix(1e9, 0)
	timing   = decide.Timing{
		Silence: 500 * time.Millisecond, ReplicationStall: time.Second,
		WitnessLostAfter: 10 * time.Second, RestartWait: restartWait,
	}
)

// world is one state of the cluster. An assignment copies it: whatever it points to is never
// modified.
type world struct {
	now   time.Time
	nodes [2]node
	raft  raft
	site
	ledger ledger
}

// site is what belongs to neither server.
type site struct {
	linkCut, witnessDown bool
	// writeBegins is true if a client is about to write, whatever the WAL holds.
	writeBegins bool
}

// node is a server.
type node struct {
	id int
	machine
	db      database
	process process
	// storedRecord is the record with which kineshim would start after a power cut.
	storedRecord *version

	wait wait
	// excusesIfDropped replaces excuses if the entry that is in doubt is never committed.
	excuses, excusesIfDropped excuses
	// promotionInterrupted is true if a fault has struck since it began a timeline that has not served.
	promotionInterrupted bool
}

// machine is the truth about a server, apart from its PostgreSQL.
type machine struct {
	// running is true while kineshim runs. Otherwise, refusing is true if the machine still has
	// power.
	running, refusing bool
	// confirmed and pairing are the gate's flags of those names.
	confirmed, pairing bool
	request            request
}

// process is what a server's kineshim believes.
type process struct {
	state  state.State
	in     decide.Input
	record *version
	// instance counts the starts, and rebuilds the attempts to rewind or clone.
	instance, rebuilds int
}

func (n *node) name() string       { return names[n.id] }
func (n *node) plan() *decide.Plan { return &n.process.state.Plan }

func (w *world) other(n *node) *node { return &w.nodes[1-n.id] }

// both is for range loops, which would copy the nodes otherwise.
func (w *world) both() [2]*node { return [2]*node{&w.nodes[0], &w.nodes[1]} }

func (w *world) connected() bool { return w.nodes[0].running && w.nodes[1].running && !w.linkCut }

// serves reports whether the node answers clients. It stands in for package gate.
func (w *world) serves(n *node) bool {
	needsNoLease := n.process.record.Solo() && n.confirmed && !n.pairing
	gateIsOpen := n.running && n.plan().Closed == "" && (w.leads(n) || needsNoLease)
	inItsEpoch := n.process.state.Primary.Epoch == n.process.record.Epoch
	return gateIsOpen && inItsEpoch && n.db.primary && !n.db.hung
}

// boot starts a server's kineshim.
func (w *world) boot(n *node) {
	n.machine = machine{running: true}
	n.process.instance++

	setup := state.Setup{Self: n.name(), Other: w.other(n).name(), Witness: witnessName, Timing: timing}
	n.process.state = state.New(setup, w.now)
	n.inspect()
}

// powerOff ends a server's kineshim and its PostgreSQL, and with them the faults of either.
func (w *world) powerOff(n *node) {
	w.exit(n)
	n.promotionInterrupted = n.hasUnservedTimeline() // a requested stop takes effect only now
	n.machine, n.process.record = machine{}, n.storedRecord
	n.db.startIsSlow, n.db.startFails, n.db.startFailed, n.db.copying = false, false, false, false
}

// settle completes a move: it applies the immediate consequences, lets both agents decide, and
// checks the promises.
func (w *world) settle() {
	w.settleRaft()
	for _, n := range w.both() {
		w.settleStream(n)
		w.settleExcuses(n)
	}

	for _, n := range w.both() {
		if n.running {
			w.decide(n)
		}
	}
	w.judgeServers()
}

// shortPause is long enough for a silence and a stall of replication. longPause exceeds
// restartWait, and has steps so that an agent can act in between.
var (
	shortPause = []time.Duration{1100 * time.Millisecond}
	longPause  = []time.Duration{1100 * time.Millisecond, 2 * time.Second, 8 * time.Second, 10 * time.Second}
)

// pause lets time pass, but no longer than until an agent has something new to do.
func (w *world) pause(steps []time.Duration) {
	before := w.wantedActions()
	for _, step := range steps {
		w.now = w.now.Add(step)
		w.keepLeaderKnown()
		for _, n := range w.both() {
			n.storeRecord()
			w.observe(n)
			w.noteWaited(n, step)
			n.request.timedOut = n.request.kind == pairForShutdown
		}
		w.exchange()

		if w.settle(); w.wantedActions() != before {
			return
		}
	}
}

func (w *world) wantedActions() (all [2 * len(lanes)]decide.Action) {
	for i, n := range w.both() {
		for _, lane := range lanes {
			all[i*len(lanes)+lane] = n.step(lane).Action
		}
	}
	return all
}

// recovered reports whether failover is armed, no restart has left a doubt, and both servers have
// stored the record.
func (w *world) recovered() bool {
	for _, n := range w.both() {
		standby := w.other(n)
		if w.serves(n) && w.streams(standby) {
			armed := w.raft.committed.Paired() && len(n.process.state.NotArmed) == 0
			stored := n.storedRecord == w.raft.committed && standby.storedRecord == w.raft.committed
			return armed && stored && !standby.process.in.Local.UnverifiedSinceStart
		}
	}
	return false
}
