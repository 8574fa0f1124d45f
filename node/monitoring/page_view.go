package monitoring

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"kineshim/failover/report"
	"kineshim/internal/health/monitor"
	"kineshim/internal/health/statuspage"
	"kineshim/internal/process/optional"
	"kineshim/internal/version"
	"kineshim/node/checks"
	"kineshim/node/statustext"
	pb "kineshim/proto"
)

// view returns what the status page shows. It is at most as old as the agent's last decision.
func (n *Node) view() statuspage.View {
	out := statuspage.View{Node: n.Config.Name, Version: version.Version, Plots: true}
	v := n.Agent.Metrics()
	if v == nil || n.sinceDecided(v) > monitor.MaxDecisionAge {
		out.Clusters = []statuspage.Cluster{{ID: n.ClusterID}}
		out.Clusters[0].Show(n.Report(), statustext.Facts(nil, n.backupStatus(), n.applications()))
		return out
	}
	c := clusterView(v.Status)
	certificates := n.Voter.Certificates()
	backup := n.backupStatus()

	facts := statustext.Facts(v.Status, backup, n.applications())
	others, _, _ := n.Alarms.Health.Others()
	facts.AlarmChannels = n.Alarms.channelKinds(others)
	c.Show(n.report(v.Status, backup), facts)

	c.Applications = applicationsView(optional.Get(n.Parts.Workloads, n.Workloads.Forecast))
	addBackupView(&c, backup)
	for i := range c.Machines {
		m := &c.Machines[i]
		if own, ok := certificates[m.Name]; ok {
			m.Add("certificate expires", own.NotAfter.UTC().Format(time.DateOnly))
		}
	}
	out.Clusters = []statuspage.Cluster{c}
	return out
}

func applicationsView(servers []*pb.ServerForecast) (all []statuspage.Forecast) {
	for _, s := range servers {
		f := statuspage.Forecast{Machine: s.Name, Summary: s.Summary}
		for _, w := range s.Workloads {
			f.Workloads = append(f.Workloads,
				statuspage.Fact{Name: statustext.WorkloadTitle(w), Value: statustext.WorkloadOutcome(w)})
		}
		all = append(all, f)
	}
	return all
}

func (n *Node) pageHistory() map[string][]statuspage.Entry {
	rec, _ := n.Voter.Record()
	return map[string][]statuspage.Entry{n.ClusterID: statuspage.History(rec.Events())}
}

// clusterView describes the members and their links.
func clusterView(st *pb.StatusResponse) statuspage.Cluster {
	c := statuspage.Cluster{
		ID: st.ClusterId, Busy: st.Busy, Links: links(st), Addresses: addresses(st),
		Facts: []statuspage.Fact{
			{Name: "cluster", Value: st.ClusterId}, {Name: "mode", Value: st.Mode}, {Name: "epoch", Value: fmt.Sprint(st.Epoch)},
			{Name: "timeline", Value: fmt.Sprint(st.Timeline)}, {Name: "level", Value: fmt.Sprint(st.Level)},
			{Name: "Raft leader", Value: cmp.Or(st.Leader, "none")}, {Name: "Raft term", Value: fmt.Sprint(st.Term)},
		},
	}
	for _, m := range st.Nodes {
		c.Machines = append(c.Machines, machineView(st, m))
	}
	return c
}

func situation(st *pb.StatusResponse) statuspage.Situation {
	s := statuspage.Situation{Primary: st.Primary, Standby: st.OtherData(st.Primary), Unreachable: map[string]bool{}}
	for _, m := range st.Nodes {
		s.Unreachable[m.Name] = !m.Reachable && !m.Self
		if m.Role == pb.WitnessRole {
			s.Witness = m.Name
		}
	}
	return s
}

func machineView(st *pb.StatusResponse, m *pb.NodeStatus) statuspage.Machine {
	out := statuspage.Machine{Name: m.Name, Witness: m.Role == pb.WitnessRole, Role: m.State.GetRole(), Health: m.Health}
	if out.Witness {
		out.Role = "witness"
		out.Add("version", version.Name(m.Version))
		return out
	}
	s := m.State
	if !m.Reachable && !m.Self || s == nil { // its last report is out of date
		out.Add("last role", s.GetRole())
		out.Role = "no contact"
		return out
	}
	answers := "yes"
	if !s.GateOpen {
		answers = "no, " + s.GateReason
	}
	out.Add("serves clients", answers)
	if m.Name != st.Primary {
		out.Add("replication lag", behind(m))
	}
	if s.LeaseLeftMs > 0 {
		out.Add("lease", "held")
	}
	if s.PostgresMajor != 0 {
		out.Add("PostgreSQL", fmt.Sprint(s.PostgresMajor))
	}
	out.Add("version", version.Name(m.Version))
	out.Add("disk", diskSpace(s.DiskFreeBytes, s.DiskTotalBytes))
	out.Add("disk problem", s.DiskTrouble)
	out.Add("data", checks.Verification(s.Integrity))
	return out
}

// diskSpace describes a server's free space; "" if it is unknown. It is rounded, so that the page
// doesn't change with every write.
func diskSpace(free, total uint64) string {
	if total == 0 {
		return ""
	}
	const gib = 1 << 30
	return fmt.Sprintf("%.1f of %.1f GiB free (%d%%)", float64(free)/gib, float64(total)/gib, 100*free/total)
}

// behind returns the lag, rounded so that the page doesn't change all the time.
func behind(m *pb.NodeStatus) string {
	const mib = 1 << 20
	switch {
	case !m.LagKnown:
		return "unknown"
	case m.LagBytes < mib:
		return "under 1 MiB"
	}
	return fmt.Sprintf("%d MiB", m.LagBytes/mib)
}

func links(st *pb.StatusResponse) []statuspage.Link {
	s := situation(st)
	all := s.Links()
	all[0].From, all[0].To = st.Nodes[0].Name, st.Nodes[1].Name // there may be no primary yet
	standby := st.Member(s.Standby).GetState()
	if !standby.GetStreaming() {
		all[0].State, all[0].Text = statuspage.Warn, "not streaming"
	}
	switch { // an older standby reports neither
	case standby.Lacks(report.NeedWitnessLink):
		all[2].State, all[2].Text = statuspage.Bad, "no contact"
	case standby.Lacks(report.NeedWitnessVote):
		all[2].State, all[2].Text = statuspage.Warn, "can't vote"
	case standby.GetWitnessReachable():
		all[2].State = statuspage.Good
	}
	for i, l := range all {
		if s.Unreachable[l.From] || s.Unreachable[l.To] {
			all[i].State, all[i].Text = statuspage.Bad, "no contact"
		}
	}
	if s.Primary == "" {
		return all[:1]
	}
	return all
}

// addresses returns the virtual addresses, and the machines that hold them.
func addresses(st *pb.StatusResponse) []statuspage.Fact {
	var all []statuspage.Fact
	on := map[string][]string{}
	for _, m := range st.Nodes {
		for _, a := range m.GetState().GetVips() {
			if _, seen := on[a.Address]; !seen {
				all = append(all, statuspage.Fact{Name: a.Address})
				on[a.Address] = nil
			}
			if (a.Held || a.HookOnly && a.HookMoved) && (m.Reachable || m.Self) {
				on[a.Address] = append(on[a.Address], m.Name)
			}
		}
	}
	for i := range all {
		if all[i].Value = strings.Join(on[all[i].Name], ", "); all[i].Value == "" {
			all[i].Value = "not assigned"
		}
	}
	return all
}
