package checks

import (
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"kineshim/internal/health"
	pb "kineshim/proto"
)

// Report returns the report in a status. For a release before 0.4.0, it derives one.
func Report(st *pb.StatusResponse) health.Report {
	if len(st.GetConditions()) > 0 {
		return pb.ReportOf(st.GetConditions())
	}
	st = proto.CloneOf(st)
	for _, n := range st.GetNodes() {
		if !n.GetReachable() && n.GetExclusion() == "" {
			n.Exclusion = string(health.ReleasedExclusion(n.GetHealth()))
		}
	}
	now := time.Now()
	own := Datastore(st, now)
	if len(st.GetWarnings()) > 0 {
		own = slices.DeleteFunc(own, func(c health.Condition) bool { return c.Code == health.WritesLost }) // one of them
		own = append(own, health.Fail(health.ReleaseWarning, "", "See the warnings.").Because(st.GetWarnings()...))
	}
	r := (&health.Collector{Self: st.GetNode()}).Collect(now, own, Members(st))
	for i := range r {
		r[i].Unsupported = r[i].Status == health.Unknown
	}
	return r
}

// Publish adds a report to a status, and derives the released list of warnings, each with its remedy.
func Publish(st *pb.StatusResponse, r health.Report) {
	st.Conditions, st.Warnings = pb.Conditions(r), nil
	if st.Backup != nil {
		st.Backup.Conditions = nil
	}
	for _, c := range r {
		for _, line := range (health.Report{c}).Warnings() {
			// Older versions of doctor compare those with the backup's problems.
			if len(c.Remedy) > 0 && !slices.Contains(st.GetBackup().GetProblems(), line) {
				line = strings.TrimSuffix(line, ".") + "; " + c.Remedy[0]
			}
			st.Warnings = append(st.Warnings, line)
		}
		if c.Fails() && c.Impact == health.ApplicationsDown {
			st.Warnings = append(st.Warnings, c.Summary+" "+strings.Join(slices.Concat(c.Details, c.Remedy), "; "))
		}
	}
}
