package statustext

import (
	"slices"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/appstatus"
	"kineshim/proto"
	"kineshim/status/overview"
)

// Overview returns the overview of a server's status and its report.
func Overview(st *proto.StatusResponse, r health.Report) overview.Overview {
	return overview.New(r, Facts(st, st.GetBackup(), proto.ApplicationsOf(st.GetApplications())))
}

// Facts returns what an overview needs besides the report.
func Facts(st *proto.StatusResponse, b *proto.BackupStatus, applications appstatus.Applications) overview.Facts {
	f := overview.Facts{
		Now: time.Now(), Primary: st.GetPrimary(), Solo: st.GetMode() == "solo", Applications: applications,
		OnlyAddressesDisarm: st.OnlyAddressesDisarm(),
		MayLack:             !slices.Contains(st.GetInSync(), st.OtherData(st.GetPrimary())) && !st.GetSynchronous(),
	}
	for _, n := range st.GetNodes() {
		f.Members = append(f.Members, overview.Member{
			Name: n.GetName(), Witness: n.GetRole() == proto.WitnessRole,
			FreeBytes: n.GetState().GetDiskFreeBytes(), TotalBytes: n.GetState().GetDiskTotalBytes(),
		})
	}

	f.AlarmChannels = map[string][]string{}
	for _, channels := range st.GetAlarmChannels() {
		f.AlarmChannels[channels.Node] = channels.Kinds
	}

	if b != nil {
		f.Backup = &overview.Backup{
			Stored: !b.Unlisted && b.StoredRevision > 0, Retrying: b.Error != "",
			Behind: time.Duration(b.UnstoredMs) * time.Millisecond,
		}
	}
	return f
}
