// Package checks derives health conditions from a server's status, its keys' memory and its certificates.
// It does no I/O.
package checks

import (
	"slices"
	"time"

	"kineshim/internal/health"
	pb "kineshim/proto"
)

// view is a status at one moment.
type view struct {
	*pb.StatusResponse
	now time.Time
}

var (
	clusterChecks = []func(view) health.Condition{view.available, view.writes, view.armed, view.paused}
	memberChecks  = []func(view, *pb.NodeStatus) health.Condition{view.reachable, view.included, view.current}
	// serverChecks need a recent state of the server.
	serverChecks = []func(view, *pb.NodeStatus) health.Condition{
		view.postgres, view.takeover, view.disk, view.addresses, view.addressesHeld, view.lostWrites,
		view.intact, view.repaired, view.verified, view.setAside, view.split,
	}
)

// Datastore returns the conditions that a status shows.
func Datastore(st *pb.StatusResponse, now time.Time) (all []health.Condition) {
	v := view{st, now}
	all, excluded := v.ownExclusion()
	all = slices.Grow(all, len(clusterChecks)+len(st.GetNodes())*len(memberChecks)+2*len(serverChecks))

	for _, check := range clusterChecks {
		if !excluded {
			all = append(all, check(v))
		}
	}
	for _, n := range st.GetNodes() {
		for _, check := range memberChecks {
			if !excluded {
				all = append(all, check(v, n))
			}
		}
		for _, check := range serverChecks {
			if n.GetState() != nil && (n.GetSelf() || n.GetReachable() && !excluded) {
				all = append(all, check(v, n))
			}
		}
	}
	return append(all, v.otherSideOfSplit()...)
}
