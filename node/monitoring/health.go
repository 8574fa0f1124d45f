package monitoring

import (
	"maps"
	"slices"
	"time"

	"kineshim/backup"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/internal/process/optional"
	pb "kineshim/proto"
	"kineshim/status/checks"
	"kineshim/status/monitor"
)

// Report returns this node's health report. It is as old as the agent's last decision, and doesn't block.
func (n *Node) Report() health.Report {
	var st *pb.StatusResponse
	if m := n.Agent.Metrics(); m != nil {
		st = m.Status
	}
	return n.report(st, n.backupStatus())
}

// Complete adds the health report to a current status of the agent, and what it is based on.
func (n *Node) Complete(st *pb.StatusResponse) {
	failures := n.Alarms.failures()
	others, _, _ := n.Alarms.Health.Others()
	for _, o := range others {
		failures = append(failures, o.Failures()...)
	}
	for _, f := range failures {
		st.AlarmFailures = append(st.AlarmFailures, &pb.AlarmFailure{
			Node: f.Member.Name, Channel: f.Channel, Target: f.Target, Error: f.Error,
			Since: f.Since.Format(time.RFC3339), Last: f.Last.Format(time.RFC3339),
		})
	}

	kinds := n.Alarms.channelKinds(others)
	for _, name := range slices.Sorted(maps.Keys(kinds)) {
		st.AlarmChannels = append(st.AlarmChannels, &pb.AlarmChannels{Node: name, Kinds: kinds[name]})
	}

	st.Backup = n.backupStatus()
	report := n.report(st, st.Backup)
	st.Applications = pb.Applications(n.applications().Under(report))
	checks.Publish(st, report)
}

// report collects the conditions of all parts. st is nil before the agent's first decision.
func (n *Node) report(st *pb.StatusResponse, b *pb.BackupStatus) health.Report {
	now := time.Now()
	agent, datastore := n.agentConditions(st, now)
	pods := optional.Get(n.Parts.Workloads, n.Workloads.Conditions)
	backups := optional.Get(n.Parts.Backup, func() health.Report { return backup.Conditions(b) })

	own := slices.Concat(pods, backups, n.Settings.Conditions(), n.Takeover(), n.Isolation(), n.memoryConditions(),
		[]health.Condition{
			n.Recovery.Condition(), n.BulkWrite(), checks.Certificates(n.Config.Name, n.ownCertificates(), now),
			n.partsCondition(),
		},
		agent, datastore)
	return n.Alarms.Health.Report(own, n.Alarms.failures())
}

// agentConditions returns whether the agent works, and what its status says about the datastore.
func (n *Node) agentConditions(st *pb.StatusResponse, now time.Time) (agent, datastore []health.Condition) {
	self := n.Config.Name
	switch {
	case n.sinceDecided(n.Agent.Metrics()) > monitor.MaxDecisionAge:
		hung := observed.HungAgent{Server: self}
		return health.Report{health.Fail(healthcode.AgentStalled, self, hung)},
			health.Report{health.Unsure(health.DatastoreUnavailable, "", hung)}
	case st == nil:
		return nil, health.Report{health.Unsure(health.DatastoreUnavailable, "", observed.StillStarting{})}
	}
	return health.Report{health.Pass(healthcode.AgentStalled, self)}, checks.Datastore(st, now)
}

func (n *Node) memoryConditions() health.Report {
	if n.Replica != nil {
		if usage, serves := n.Replica.Usage(); serves {
			return checks.Memory(usage)
		}
	}
	return checks.MemoryUnmeasured(n.Replica == nil)
}

// ownCertificates leaves out those of the other members, which report their own.
func (n *Node) ownCertificates() map[string]monitor.Certificate {
	all := n.certificateValidity()
	for _, m := range n.Voter.OtherVoters() {
		delete(all, memberCertificate(m.Name))
	}
	return all
}

func memberCertificate(name string) string { return "member " + name }
