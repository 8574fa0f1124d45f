package nemesis

import (
	"slices"
	"strings"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/lab"
)

// A promotion that is labeled unverified makes revisions jump, and all clients relist. This file
// decides from the injected faults, never from the label, whether a burst can have required one:
//
//   - The promoted node's PostgreSQL has restarted, and a fault has hit that node.
//   - Another fault has hit the other server or the link, so that they couldn't compare their WAL.
//
// One fault is never enough, even if it hits both servers: they then return together.

// injection is a fault as it was injected, with the roles resolved to hosts.
type injection struct {
	kind    string
	targets []string
}

// harmless are the kinds that neither restart PostgreSQL nor keep a node from reporting its WAL.
var harmless = []string{"reload", "pause", "kill-deathwatch", "freeze-deathwatch"}

// hits reports whether the fault can have restarted a data node's PostgreSQL, or silenced the node.
func (i injection) hits(node string) bool {
	if slices.Contains(harmless, i.kind) {
		return false
	}
	if i.kind == switchover { // it restarts the old primary
		return !slices.Contains(i.targets, node)
	}

	return slices.ContainsFunc(i.targets, func(target string) bool {
		hosts := strings.FieldsFunc(target, func(r rune) bool { return r == '-' || r == '>' })
		return slices.Contains(hosts, node)
	})
}

// mayPromoteUnverified reports whether the faults can force an unverified promotion of the node.
func mayPromoteUnverified(faults []injection, node string) bool {
	for i, own := range faults {
		for j, others := range faults {
			bothPlanned := own.kind == switchover && others.kind == switchover
			if i != j && own.hits(node) && others.hits(cluster.Other(node)) && !bothPlanned {
				return true
			}
		}
	}
	return false
}

// postmasters returns the process IDs of the postmasters that run.
func postmasters(t *lab.Trial) map[string]int {
	pids := map[string]int{}
	for _, node := range cluster.DataNodes {
		if pid, err := t.Find(node, "postmaster"); err == nil {
			pids[node] = pid
		}
	}
	return pids
}

// checkUnverified reports each label and each jump that the faults don't justify. before has the
// postmasters from the beginning of the burst.
func (s *schedule) checkUnverified(before map[string]int) {
	now := postmasters(s.Trial)
	justified := func(node string) bool { return now[node] != before[node] && mayPromoteUnverified(s.injected, node) }

	for _, e := range s.UnverifiedPromotionsSince(s.Context(), s.began) {
		if node := s.Node(e.GetNode()); !justified(node) {
			s.Failf("%s: the promotion of %s in epoch %d is labeled unverified", needlessLabel, node, e.GetEpoch())
		}
	}

	for _, jump := range s.Load.Jumps() {
		s.Logf("revisions have jumped from %d to %d", jump.From, jump.To)
		if !slices.ContainsFunc(cluster.DataNodes, justified) {
			s.Failf("%s: from revision %d to %d", needlessJump, jump.From, jump.To)
		}
	}
}

// The rules that checkUnverified reports.
const (
	needlessLabel = "label that no fault justifies"
	needlessJump  = "jump that no fault justifies"
)
