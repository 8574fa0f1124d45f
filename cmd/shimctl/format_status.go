package main

import (
	"fmt"
	"strings"

	"kineshim/proto"
)

// staleMillis is the age beyond which a node's state is shown with its age. Nodes exchange their
// state every 100 ms.
const staleMillis = 2000

// heardAgo returns the age of the node's state; "" if it is recent.
func heardAgo(n *proto.NodeStatus) string {
	switch {
	case n.GetSelf() || n.GetReachable() && n.GetHeardMs() >= 0 && n.GetHeardMs() < staleMillis:
		return ""
	case n.GetHeardMs() < 0:
		if n.GetRole() == proto.WitnessRole && n.GetReachable() {
			return "" // only the Raft leader hears from the witness
		}
		return "never seen"
	default:
		return showMillis(n.GetHeardMs()) + " ago"
	}
}

// progressLine returns, for example, "clone 45 %, 120.0 MiB of 268.0 MiB, for 12.0 s, about 15.0 s
// left, waiting on checkpoint".
func progressLine(p *proto.Progress) string {
	done, total := p.GetDoneBytes(), p.GetTotalBytes()
	parts := []string{p.GetWhat()}
	switch {
	case total > 0 && done <= total:
		parts[0] += fmt.Sprintf(" %.0f %%", 100*float64(done)/float64(total))
		parts = append(parts, showBytes(done)+" of "+showBytes(total))
	case done > 0:
		parts = append(parts, showBytes(done))
	}
	parts = append(parts, "for "+showMillis(p.GetElapsedMs()))
	// The first tenth is too short for an estimate.
	if total > 0 && done < total && done > total/10 {
		left := float64(p.GetElapsedMs()) * float64(total-done) / float64(done)
		parts = append(parts, "about "+showMillis(int64(left))+" left")
	}
	if p.GetStep() != "" {
		parts = append(parts, p.GetStep())
	}
	return strings.Join(parts, ", ")
}

func renderStep(p *proto.Progress) string {
	if p.GetTotalBytes() == 0 {
		return p.GetStep()
	}
	return fmt.Sprintf("%s: %s, %d %%", p.GetStep(), showBytes(p.GetDoneBytes()), 100*p.GetDoneBytes()/p.GetTotalBytes())
}
