package statustext

import (
	"fmt"
	"strings"
	"time"

	"kineshim/internal/bytesize"
	"kineshim/internal/timespan"
	"kineshim/proto"
)

// staleMillis is the age beyond which a node's state is shown with its age. Nodes exchange their
// state every 100 ms.
const staleMillis = 2000

// HeardAgo returns the age of the node's state; "" if it is recent.
func HeardAgo(n *proto.NodeStatus) string {
	switch {
	case n.GetSelf() || n.GetReachable() && n.GetHeardMs() >= 0 && n.GetHeardMs() < staleMillis:
		return ""
	case n.GetHeardMs() < 0:
		if n.GetRole() == proto.WitnessRole && n.GetReachable() {
			return "" // only the Raft leader hears from the witness
		}
		return "never seen"
	default:
		return millis(n.GetHeardMs()) + " ago"
	}
}

// Progress returns, for example, "clone 45 %, 120.0 MiB of 268.0 MiB, for 12.0 s, about 15.0 s
// left, waiting on checkpoint".
func Progress(p *proto.Progress) string {
	done, total := p.GetDoneBytes(), p.GetTotalBytes()
	parts := []string{p.GetWhat()}
	switch {
	case total > 0 && done <= total:
		parts[0] += fmt.Sprintf(" %.0f %%", 100*float64(done)/float64(total))
		parts = append(parts, bytesize.Format(done)+" of "+bytesize.Format(total))
	case done > 0:
		parts = append(parts, bytesize.Format(done))
	}
	parts = append(parts, "for "+millis(p.GetElapsedMs()))
	// The first tenth is too short for an estimate.
	if total > 0 && done < total && done > total/10 {
		left := float64(p.GetElapsedMs()) * float64(total-done) / float64(done)
		parts = append(parts, "about "+millis(int64(left))+" left")
	}
	if p.GetStep() != "" {
		parts = append(parts, p.GetStep())
	}
	return strings.Join(parts, ", ")
}

func millis(ms int64) string { return timespan.Format(time.Duration(ms) * time.Millisecond) }
