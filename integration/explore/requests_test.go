package explore

import "kineshim/failover/decide"

// This file stands in for package control and failover/shutdown: a procedure that an operator has
// started.

type requestKind int

const (
	noRequest requestKind = iota
	// switchOver is shimctl promote. leave is a clean stop, which begins with the same steps.
	switchOver
	leave
	// pairForShutdown is the primary's part of shimctl shutdown, and stopForShutdown the standby's.
	pairForShutdown
	stopForShutdown
)

// request is a procedure in progress.
type request struct {
	kind requestKind
	// waived and switched are true once it has used its one waiver, and its one switchover.
	waived, switched bool
	// timedOut is true if a shutdown has waited for its pairing in vain.
	timedOut bool
}

// continueRequest takes the procedure's next step, unless that has to wait.
func (w *world) continueRequest(n *node) {
	switch n.request.kind {
	case switchOver:
		if w.continueHandover(n) {
			n.request = request{}
		}
	case leave:
		if w.continueHandover(n) {
			n.process.state.Requests.Leaving = true
			w.exchange()
			w.exitCleanly(n)
		}
	case pairForShutdown:
		if w.continueShutdown(n) {
			if w.connected() {
				w.other(n).request = request{kind: stopForShutdown}
			}
			w.exitCleanly(n)
		}
	case stopForShutdown:
		w.exitCleanly(n)
	}
}

// continueHandover gives up where a real stop would wait for its standby, which is the harder case.
func (w *world) continueHandover(n *node) (over bool) {
	in, requests := &n.process.in, &n.process.state.Requests
	awaitsPairing := in.Request.Waiver == decide.WaiverActive && !in.Record.Paired() && in.ReadyButForWitness()

	switch {
	case requests.SwitchTo != "":
	case n.request.switched, in.Record.Primary != n.name():
		return true
	case !n.request.waived && in.NeedsWaiver():
		n.request.waived = true
		requests.WaiveWitness(w.now)
	case awaitsPairing:
	case in.CanHandOver():
		n.request.switched = true
		requests.BeginSwitchover(w.other(n).name(), "requested", w.now)
	default:
		requests.EndWaiver(w.now)
		return true
	}
	return false
}

func (w *world) continueShutdown(n *node) (over bool) {
	in := &n.process.in
	if in.Record.Paired() || in.ReadyButForWitness() {
		n.process.state.Requests.WaiveWitnessForShutdown(w.now)
	}

	staysPaired := in.Record.Paired() && n.plan().Raft.Action == decide.None
	return staysPaired || n.request.timedOut
}

func (w *world) exitCleanly(n *node) {
	n.storeRecord()
	w.powerOff(n)
	n.refusing = true
}
