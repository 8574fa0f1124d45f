package raftwitness

import (
	"fmt"
	"sync"

	"kineshim/internal/record"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/transport"
)

// Both data nodes must count on the same witness process. Otherwise: the witness's machine is copied,
// and node2 takes the copy for a restart while node1 stays with the original. Then their link fails,
// and each has a majority. So their hellos say which run they know, and both adopt the newer one.

// knownWitnesses returns Claim.Witnesses.
func (n *Node) knownWitnesses() (runs map[string]incarnation.RunID) {
	if n.cfg.Identity.Role != record.Data {
		return nil
	}

	if witness, ok := n.witness(); ok {
		if known := n.registry.Of(witness.ServerID); known.Log != "" {
			return map[string]incarnation.RunID{witness.ServerID: known.RunID()}
		}
	}
	return nil
}

// otherServer returns the other data node; false on a witness, and if it doesn't vote.
func (n *Node) otherServer() (server record.Member, ok bool) {
	if n.cfg.Identity.Role != record.Data {
		return server, false
	}
	return n.otherVoter(record.Data)
}

// adoptWitnesses takes in which witness a verified server knows. Only the other data node is believed.
// What it reports is on disk before it gets a reply, since it then uses that witness's vote.
func (n *Node) adoptWitnesses(from string, claim incarnation.Claim) {
	if other, ok := n.otherServer(); !ok || other.ServerID != from {
		return
	}

	witness, _ := n.witness()
	run := claim.Witnesses[witness.ServerID]
	n.reportedWitness.note(run)
	if n.registry.Adopt(witness.ServerID, run) {
		n.registry.Write()
		n.wake()
	}
}

// shareWitness tells the other data node of a new run of the witness, before this one uses it. If that
// node is unreachable, the run is used anyway, or a witness that restarts would block the next failover.
// announce repeats the call.
func (n *Node) shareWitness(witness string, claim incarnation.Claim) error {
	if n.registry.Adopt(witness, claim.RunID()) {
		n.wake()
	}

	other, ok := n.otherServer()
	if !ok {
		return nil
	}
	if address, ok := n.addressOf(other); ok {
		_, _ = n.group.Call(transport.Direct, other.ServerID, address, askTimeout, transport.Introduce{})
	}

	// Two voters have each committed entry. An old copy lacks it, and could elect this node without it.
	stated := n.registry.StatementOf(other.ServerID)
	if stated != nil && stated.Index > max(n.raft.LastIndex(), claim.Index) {
		return fmt.Errorf("%s has committed entry %d of the Raft log, which neither %s nor the witness has yet",
			other.Name, stated.Index, n.cfg.Identity.Name)
	}
	return nil
}

// witnessDifference returns the witness's name and a problem, if the other data node votes with this one,
// but still knows another run of the witness.
func (n *Node) witnessDifference() (name, problem string) {
	reported := n.reportedWitness.get()
	other, hasOther := n.otherServer()
	witness, hasWitness := n.witness()
	if reported.Log == "" || !hasOther || !hasWitness {
		return "", ""
	}

	known := n.registry.Of(witness.ServerID)
	accepted, dialed := n.group.Connected(other.ServerID)
	isBehind := reported.Log == known.Log && reported.Run < known.Run
	if !isBehind || (!accepted && !dialed) {
		return "", ""
	}
	return witness.Name, fmt.Sprintf("%s can't tell %s that it has restarted or moved, so they may use different "+
		"copies of it: check that the servers can open connections to each other's Raft port",
		n.cfg.Identity.Name, other.Name)
}

// reportedRun is the newest run of the witness that the other data node has reported; zero if its last
// hello had none, as before 0.7.0.
type reportedRun struct {
	mu  sync.Mutex // guards run
	run incarnation.RunID
}

// note ignores a report that a later one has overtaken.
func (r *reportedRun) note(run incarnation.RunID) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if run.Log != r.run.Log || run.Run > r.run.Run {
		r.run = run
	}
}

func (r *reportedRun) get() incarnation.RunID {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.run
}
