package monitoring

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"kineshim/failover/report"
	"kineshim/internal/health"
	"kineshim/internal/process/optional"
	"kineshim/internal/version"
	pb "kineshim/proto"
	"kineshim/status/checks"
	"kineshim/status/monitor"
	"kineshim/status/statuspage"
	"kineshim/status/statustext"
)

// view returns the status page without its history.
func (n *Node) view() statuspage.View {
	c, _ := n.describe()
	return n.viewOf(c)
}

// live returns what an open page shows.
func (n *Node) live(string) (statuspage.View, map[string][]statuspage.Entry) {
	c, r := n.describe()
	rec, _ := n.Voter.Record()

	past := statuspage.Past{Events: rec.Events(), Faults: n.Alarms.faults()}
	history := c.ShowHistory(r, past, time.Now())
	return n.viewOf(c), map[string][]statuspage.Entry{n.ClusterID: history}
}

func (n *Node) viewOf(c statuspage.Cluster) statuspage.View {
	return statuspage.View{Node: n.Config.Name, Version: version.Version, Plots: true, Clusters: []statuspage.Cluster{c}}
}

// describe returns the cluster, and the report that it shows. It is at most as old as the agent's last
// decision.
func (n *Node) describe() (statuspage.Cluster, health.Report) {
	v := n.Agent.Metrics()
	if v == nil || n.sinceDecided(v) > monitor.MaxDecisionAge {
		c, r := statuspage.Cluster{ID: n.ClusterID}, n.Report()
		c.Show(r, statustext.Facts(nil, n.backupStatus(), n.applications()))
		return c, r
	}

	c := clusterView(v.Status)
	certificates := n.Voter.Certificates()
	backup := n.backupStatus()

	facts := statustext.Facts(v.Status, backup, n.applications())
	others, _, _ := n.Alarms.Health.Others()
	facts.AlarmChannels = n.Alarms.channelKinds(others)
	r := n.report(v.Status, backup)
	c.Show(r, facts)

	c.Applications = applicationsView(optional.Get(n.Parts.Workloads, n.Workloads.Forecast))
	addBackupView(&c, backup)
	for i := range c.Machines {
		m := &c.Machines[i]
		if own, ok := certificates[m.Name]; ok {
			m.Add("certificate expires", own.NotAfter.UTC().Format(time.DateOnly))
		}
	}
	return c, r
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
		out.Add("version", m.Version)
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
	out.Add("version", m.Version)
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
	if s.Primary == "" {
		all = all[:1]
		all[0].From, all[0].To = st.Nodes[0].Name, st.Nodes[1].Name
	}

	standby := st.Member(s.Standby).GetState()
	if !standby.GetStreaming() {
		all[0].State, all[0].Text = statuspage.Warn, "not streaming"
	}
	switch {
	case s.Primary == "":
	case standby.Lacks(report.NeedWitnessLink):
		all[2].State, all[2].Text = statuspage.Bad, "no contact"
	case standby.Lacks(report.NeedWitnessVote):
		all[2].State, all[2].Text = statuspage.Warn, "can't vote"
	case standby.GetWitnessReachable():
		all[2].State = statuspage.Good
	}

	for i, l := range all {
		switch {
		case !s.Unreachable[l.From] && !s.Unreachable[l.To]:
		case l.To == s.Witness && witnessHears(st, l.From):
			all[i].State, all[i].Text = statuspage.Good, "in contact"
		default:
			all[i].State, all[i].Text = statuspage.Bad, "no contact"
		}
	}
	return all
}

// witnessHears reports whether a server is known to reach the witness, although another link is cut.
func witnessHears(st *pb.StatusResponse, server string) bool {
	if server != st.Node {
		return st.OtherMayServe
	}
	return slices.ContainsFunc(st.Nodes, func(m *pb.NodeStatus) bool { return m.UnreachableFrom != "" })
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

	unheld := "not assigned"
	if st.OtherMayServe {
		unheld = "may be on " + st.OtherData(st.Node)
	}
	for i := range all {
		all[i].Value = cmp.Or(strings.Join(on[all[i].Name], ", "), unheld)
	}
	return all
}
