package monitoring

import (
	"time"

	"google.golang.org/protobuf/proto"

	"kineshim/internal/health"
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

// describe returns the cluster, and the report that it shows.
func (n *Node) describe() (statuspage.Cluster, health.Report) {
	st := n.lastStatus()
	report := checks.Report(st)

	facts := statustext.Facts(st)
	facts.CertificateExpiry = map[string]time.Time{}
	for name, validity := range n.Voter.Certificates() {
		facts.CertificateExpiry[name] = validity.NotAfter
	}

	c := statuspage.Cluster{ID: n.ClusterID}
	c.Show(report, facts)
	return c, report
}

// lastStatus returns what shimctl status would have received at the agent's last decision. It has no
// members while the agent is starting or hung.
func (n *Node) lastStatus() *pb.StatusResponse {
	v := n.Agent.Metrics()
	if v == nil || n.sinceDecided(v) > monitor.MaxDecisionAge {
		st := &pb.StatusResponse{Backup: n.backupStatus(), Applications: pb.Applications(n.applications())}
		checks.Publish(st, n.Report())
		return st
	}

	st := proto.CloneOf(v.Status)
	n.Complete(st)
	return st
}
