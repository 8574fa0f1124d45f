// Package checkstest gives the statuses that tests construct a health report.
package checkstest

import (
	"time"

	"google.golang.org/protobuf/proto"

	"kineshim/internal/health"
	pb "kineshim/proto"
	"kineshim/status/checks"
	"kineshim/status/collector"
)

// Report returns what the datastore's checks find in a status. All other checks are unsupported, so they
// don't make the cluster unhealthy.
func Report(st *pb.StatusResponse) health.Report {
	now := time.Now()
	collector := collector.Collector{Self: st.GetNode()}
	r := collector.Collect(now, checks.Datastore(st, now), Members(st))

	for i := range r {
		r[i].Unsupported = r[i].Status == health.Unknown
	}
	return r
}

// WithReport returns a copy of the status with the result of Report, unless it has conditions already.
func WithReport(st *pb.StatusResponse) *pb.StatusResponse {
	if st == nil || len(st.Conditions) > 0 {
		return st
	}

	st = proto.CloneOf(st)
	checks.Publish(st, Report(st))
	return st
}

// Members returns the members in a status, without their reports.
func Members(st *pb.StatusResponse) (all []collector.Member) {
	for _, n := range st.GetNodes() {
		all = append(all, collector.Member{Name: n.GetName(), Server: n.GetRole() != pb.WitnessRole})
	}
	return all
}
