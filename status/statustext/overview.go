// Package statustext converts a server's status into the input of its overview, for both shimctl and the
// status page. It words the details that only a server knows, because a witness must not link proto.
package statustext

import (
	"slices"
	"time"

	"kineshim/internal/health"
	"kineshim/proto"
	"kineshim/status/overview"
)

// Overview returns the overview of a server's status and its report.
func Overview(st *proto.StatusResponse, r health.Report) overview.Overview {
	return overview.New(r, Facts(st))
}

// Facts returns what an overview needs besides the report.
func Facts(st *proto.StatusResponse) overview.Facts {
	f := overview.Facts{
		Now: time.Now(), Primary: st.GetPrimary(), Solo: st.GetMode() == proto.ModeSolo,
		Record: overview.Record{
			Cluster: st.GetClusterId(), Mode: st.GetMode(), InSync: st.GetInSync(), Epoch: st.GetEpoch(),
			Timeline: st.GetTimeline(), Level: st.GetLevel(), Leader: st.GetLeader(), Term: st.GetTerm(),
		},
		MayLack:             !slices.Contains(st.GetInSync(), st.OtherData(st.GetPrimary())) && !st.GetSynchronous(),
		OnlyAddressesDisarm: st.OnlyAddressesDisarm(),
		Applications:        proto.ApplicationsOf(st.GetApplications()),
		AlarmChannels:       map[string][]string{},
		Details:             details(st),
	}

	for _, n := range st.GetNodes() {
		s := n.GetState()
		f.Members = append(f.Members, overview.Member{
			Name: n.GetName(), Witness: n.GetRole() == proto.WitnessRole,
			Version: n.GetVersion(), Postgres: s.GetPostgresMajor(),
			FreeBytes: s.GetDiskFreeBytes(), TotalBytes: s.GetDiskTotalBytes(),
		})
	}
	for _, channels := range st.GetAlarmChannels() {
		f.AlarmChannels[channels.Node] = channels.Kinds
	}

	if b := st.GetBackup(); b != nil {
		f.Backup = &overview.Backup{
			Stored: !b.Unlisted && b.StoredRevision > 0, Retrying: b.Error != "",
			Behind: time.Duration(b.UnstoredMs) * time.Millisecond,
		}
		f.Details.Backup = backupLines(b, f.Now)
	}
	return f
}

func details(st *proto.StatusResponse) overview.Details {
	d := overview.Details{Busy: st.GetBusy(), Addresses: addresses(st)}
	for _, n := range st.GetNodes() {
		d.Replicas = append(d.Replicas, replica(st, n))
		for _, note := range notes(n) {
			d.Notes = append(d.Notes, n.GetName()+": "+note)
		}
		for _, line := range internals(n) {
			d.Internals = append(d.Internals, n.GetName()+": "+line)
		}
	}
	return d
}
