package checks

import (
	"kineshim/internal/health"
	pb "kineshim/proto"
)

// Report returns the report that a server has published in its status.
func Report(st *pb.StatusResponse) health.Report { return pb.ReportOf(st.GetConditions()) }

// Publish adds a report to a status. It includes the backup's conditions, so those are removed.
func Publish(st *pb.StatusResponse, r health.Report) {
	st.Conditions = pb.Conditions(r)
	if st.Backup != nil {
		st.Backup.Conditions = nil
	}
}
