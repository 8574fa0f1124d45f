package doctor

import (
	"fmt"
	"slices"
	"time"

	"kineshim/doctor/finding"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

const tripsCheck = "round trips"

// maxRoundTrip returns the longest round trip that the heartbeat timeout allows.
//
// A paired primary needs a lease to serve. The lease lasts for 70 % of the timeout from the moment
// when an acknowledged heartbeat was sent (raftwitness, leasePerMille). The next heartbeat is sent
// at most 20 % of the timeout after that acknowledgement (hashicorp/raft: one to two tenths), and
// must be acknowledged before the lease expires: trip + 20 % + trip < 70 %. So two round trips must
// fit into half of the timeout, and one into a quarter. With longer ones, the gate closes
// repeatedly although nothing has failed.
func maxRoundTrip(heartbeat time.Duration) time.Duration { return heartbeat / 4 }

// maxWitnessTrip is the supported round trip of 300 ms, plus jitter. The primary's lease doesn't
// depend on the witness while the standby responds, and a solo primary needs none.
const maxWitnessTrip = 350 * time.Millisecond

// checkTrips evaluates how long connections took.
func (n *node) checkTrips(all []reached) health.Report {
	f := finding.Group{Check: tripsCheck}
	heartbeat := n.cfg.Timing.HeartbeatTimeout
	limit := maxRoundTrip(heartbeat)
	for _, r := range all {
		if len(r.trips) == 0 {
			continue
		}
		low, high := slices.Min(r.trips), slices.Max(r.trips)
		if r.member.witness() && limit < maxWitnessTrip {
			// The best connection counts, because a lost packet adds a second, and elections allow for that.
			text := fmt.Sprintf("%s: %s to %s, in %d connections",
				r.member.name, formatDuration(low), formatDuration(high), len(r.trips))
			if low <= maxWitnessTrip {
				f.OK("%s", text)
			} else {
				f.Warn(healthcode.NetworkSlow, "find the cause of the latency, or move the witness closer",
					"%s: with a witness this far away, a failover may take more than 15 s", text)
			}
			continue
		}
		text := fmt.Sprintf("%s: %s to %s, in %d connections; timing.heartbeat_timeout %v allows %s",
			r.member.name, formatDuration(low), formatDuration(high), len(r.trips), heartbeat, formatDuration(limit))
		if high <= limit {
			f.OK("%s", text)
			continue
		}
		f.Warn(healthcode.NetworkSlow, n.slower(high),
			"%s: a primary may serve for 70 %% of the timeout after a heartbeat, the next one is sent up to 20 %% later, "+
				"and two round trips must fit into the rest; otherwise it loses its role although nothing has failed", text)
	}
	return f.All
}

// slower is what to do about round trips that are too long for the timeout.
func (n *node) slower(trip time.Duration) string {
	const grain = 100 * time.Millisecond
	// Allow 1.5 times the minimum, for busy machines and lost packets.
	enough := (4*trip*3/2 + grain - 1) / grain * grain
	first := "find the cause of the latency: ping, ethtool, other traffic on the link"
	if n.enrollment.id == nil {
		return fmt.Sprintf("%s\nor, on both data nodes, before kineshim init: timing: {heartbeat_timeout: "+
			"%v}, which makes failover slower", first, enough)
	}
	return fmt.Sprintf("%s\nthe timeout is fixed when the cluster is created: with these round trips, "+
		"a new cluster would need %v", first, enough)
}

// formatDuration rounds a duration to its significant digits.
func formatDuration(d time.Duration) string {
	switch {
	case d < time.Millisecond:
		return fmt.Sprintf("%.2f ms", float64(d)/float64(time.Millisecond))
	case d < time.Second:
		return fmt.Sprintf("%.1f ms", float64(d)/float64(time.Millisecond))
	}
	return fmt.Sprintf("%.1f s", d.Seconds())
}
