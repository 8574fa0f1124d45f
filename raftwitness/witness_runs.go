package raftwitness

import (
	"fmt"
	"sync"

	"kineshim/internal/record"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/incarnation/registry"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/transport"
)

// witnessRuns makes both data nodes count on the same witness process.
//
// Otherwise: the witness's machine is copied, and node2 takes the copy for a restart while node1 stays
// with the original. Then their link fails, and each has a majority. So their hellos say which run they
// know, and both adopt the newer one.
type witnessRuns struct {
	voter    sharingVoter
	identity member.Identity
	registry *registry.Registry
	group    *transport.Group
	// lastIndex returns the end of this voter's Raft log.
	lastIndex func() uint64
	histories *histories

	mu sync.Mutex // guards reported
	// reported is the newest run that the other data node has reported; zero if its last hello had none,
	// as before 0.7.0.
	reported incarnation.RunID
}

// sharingVoter is what witnessRuns needs of its Node.
type sharingVoter interface {
	witness() (record.Member, bool)
	otherServer() (record.Member, bool)
	addressOf(record.Member) (string, bool)
	wake()
}

func newWitnessRuns(n *Node) *witnessRuns {
	return &witnessRuns{
		voter: n, identity: n.cfg.Identity, registry: n.registry, group: n.group, lastIndex: n.raft.LastIndex,
		histories: n.histories,
	}
}

// known returns Claim.Witnesses.
func (w *witnessRuns) known() map[string]incarnation.RunID {
	witness, ok := w.voter.witness()
	known := w.registry.Of(witness.ServerID)
	if !ok || known.Log == "" {
		return nil
	}
	return map[string]incarnation.RunID{witness.ServerID: known.RunID()}
}

// isBelieved reports whether the server's report of the witness counts: only the other data node's does.
func (w *witnessRuns) isBelieved(server string) bool {
	other, ok := w.voter.otherServer()
	return ok && other.ServerID == server
}

// isNews reports whether adopt would end the known run of the witness.
func (w *witnessRuns) isNews(from string, claim incarnation.Claim) bool {
	witness, _ := w.voter.witness()
	known := w.registry.Of(witness.ServerID)
	return w.isBelieved(from) && known.Log != "" && known.Adopt(claim.Witnesses[witness.ServerID]) != known
}

// adopt takes in which witness a verified server knows. That is on disk before the server gets a reply,
// since it then uses that witness's vote.
func (w *witnessRuns) adopt(from string, claim incarnation.Claim) {
	if !w.isBelieved(from) {
		return
	}

	witness, _ := w.voter.witness()
	run := claim.Witnesses[witness.ServerID]
	w.noteReport(run)
	if w.registry.Adopt(witness.ServerID, run) {
		w.registry.Write()
		w.voter.wake()
	}
}

// noteReport ignores a report that a later one has overtaken.
func (w *witnessRuns) noteReport(run incarnation.RunID) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if run.Log != w.reported.Log || run.Run > w.reported.Run {
		w.reported = run
	}
}

// share tells the other data node of a new run of the witness, before this one uses it. If that node is
// unreachable, the run is used anyway, or a witness that restarts would block the next failover. The
// voter's announcements repeat the call.
func (w *witnessRuns) share(witness string, claim incarnation.Claim) error {
	if w.registry.Adopt(witness, claim.RunID()) {
		w.voter.wake()
	}

	other, ok := w.voter.otherServer()
	if !ok {
		return nil
	}
	w.callOtherServer()

	// Each committed entry is on two voters. An old copy may lack it, and could elect this node without it.
	// The entries of another history never arrive, so waiting for them would end this side's majority.
	stated := w.registry.StatementOf(other.ServerID)
	lacksEntry := stated != nil && stated.Index > max(w.lastIndex(), claim.Index)
	if lacksEntry && !w.histories.isSplitFrom(other.ServerID) {
		return fmt.Errorf("%s has committed entry %d of the Raft log, which neither %s nor the witness has yet",
			other.Name, stated.Index, w.identity.Name)
	}
	return nil
}

// callOtherServer exchanges hellos with the other data node, if that is reachable.
func (w *witnessRuns) callOtherServer() {
	other, _ := w.voter.otherServer()
	if address, ok := w.voter.addressOf(other); ok {
		_, _ = w.group.Call(transport.Direct, other.ServerID, address, askTimeout, transport.Introduce{})
	}
}

// addDifference adds a problem to the witness's probe, if the other data node votes with this one but
// still knows an older run of the witness.
func (w *witnessRuns) addDifference(probes map[string]Probe) {
	w.mu.Lock()
	reported := w.reported
	w.mu.Unlock()

	witness, _ := w.voter.witness()
	known, probe := w.registry.Of(witness.ServerID), probes[witness.Name]
	isBehind := reported.Log == known.Log && reported.Run < known.Run
	if !isBehind || !probe.Reachable || probe.Problem != "" {
		return
	}

	other, _ := w.voter.otherServer()
	if accepted, dialed := w.group.Connected(other.ServerID); accepted || dialed {
		probe.Problem = fmt.Sprintf("%s can't tell %s that it has restarted or moved, so they may use different "+
			"copies of it: check that the servers can open connections to each other's Raft port",
			w.identity.Name, other.Name)
		probes[witness.Name] = probe
	}
}
