package main

import (
	"time"

	"kineshim/integration/benchmark"
	"kineshim/integration/harness/cluster"
)

const detected = "detected" // a node has noticed the other's loss

// untilGate returns when the node last entered each phase before its gate first opened after the
// fault, in milliseconds after it. Phases that didn't happen are missing: a primary that recovers
// by itself has no election, for example.
func untilGate(list []cluster.Phase, fault time.Time) map[string]float64 {
	out := map[string]float64{}
	for _, phase := range list {
		if _, seen := out[phase.Name]; seen && phase.Name == detected {
			continue // a repeated detection is nothing new
		}
		out[phase.Name] = benchmark.Milliseconds(phase.Time.Sub(fault))
		if phase.Name == cluster.GateOpen {
			break
		}
	}
	return out
}

// noticed returns when a node first logged that it had noticed the fault; the fault's own time if
// none did.
func noticed(c *cluster.Cluster, fault time.Time) time.Time {
	first := time.Time{}
	for _, node := range cluster.DataNodes {
		for _, phase := range cluster.ReadPhases(c.LogPath(node), fault) {
			if phase.Name == detected && (first.IsZero() || phase.Time.Before(first)) {
				first = phase.Time
			}
		}
	}
	if first.IsZero() {
		return fault
	}
	return fault.Add(first.Sub(fault)) // with a monotonic reading
}
