package monitoring

import (
	"slices"
	"time"

	"kineshim/failover/decide"
	"kineshim/failover/report"
	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/pki"
	"kineshim/internal/process/optional"
	"kineshim/internal/version"
	"kineshim/kineshim/native"
	pb "kineshim/proto"
	"kineshim/status/monitor"
	"kineshim/status/monitor/nodemetrics"
)

// Measures returns the histograms for the engine.
func (n *Node) Measures() native.Measures {
	m := n.Metrics
	return native.Measures{Queue: m.Queue, Batch: m.Batch, Commit: m.Commit,
		BatchOperations: m.BatchOperations, WatchLag: m.WatchLag}
}

// sinceDecided returns the time since the agent's last decision or, before the first one, since its
// start.
func (n *Node) sinceDecided(v *report.Metrics) time.Duration {
	if n.Stopping() { // no more decisions are expected
		return 0
	}
	if v == nil {
		return time.Since(n.Agent.Started())
	}
	return time.Since(v.At)
}

// probes returns the state for health checks. It asks the gate directly; the rest is at most as old
// as the last decision.
func (n *Node) probes() monitor.Health {
	v, closed, route := n.Agent.Metrics(), n.Agent.Gate.Closed(), n.Agent.Route()
	h := monitor.Health{
		Node: n.Config.Name, Version: version.Version, Role: "starting", Mode: "unknown",
		GateOpen: closed == "", Gate: closed, Forwards: route.Target != "", Decided: n.sinceDecided(v),
	}
	if v == nil {
		return h
	}
	h.Epoch, h.Primary, h.Mode = v.Status.Epoch, v.Status.Primary, v.Status.Mode
	h.Armed, h.NotArmed = v.Status.Armed, v.Status.NotArmed
	h.Stalled = stalledWrites(v.Status)
	if s := v.State(); s != nil {
		h.Role, h.Streaming = s.Role, s.Streaming
	}
	if bytes, ok := lagBytes(v.Status); ok && h.Role == string(decide.Standby) {
		h.LagBytes = &bytes
	}
	return h
}

// stalledWrites returns why the primary's writes don't complete, on either node; "" if they do.
func stalledWrites(s *pb.StatusResponse) string {
	if primary := s.Member(s.Primary); primary.GetReachable() {
		return primary.GetState().GetWriteTrouble()
	}
	return ""
}

// lagBytes returns the standby's lag, on either node.
func lagBytes(s *pb.StatusResponse) (uint64, bool) {
	i := slices.IndexFunc(s.Nodes, func(x *pb.NodeStatus) bool { return x.LagKnown && x.Reachable })
	if i < 0 {
		return 0, false
	}
	return s.Nodes[i].LagBytes, true
}

// unknownAge marks an unknown duration in a Sample.
const unknownAge = time.Duration(-1)

func age(d time.Duration) time.Duration {
	if d == decide.Never {
		return unknownAge
	}
	return d
}

// Sample returns the values for a scrape.
func (n *Node) Sample() nodemetrics.Sample {
	v, route, r := n.Agent.Metrics(), n.Agent.Route(), n.Voter.Status()
	rec, applied := n.Voter.Record()
	received, sent := n.Endpoint.ClientTraffic()
	backup := n.backupStatus()
	s := nodemetrics.Sample{
		Node: n.Config.Name, Version: version.Version, GateOpen: n.Agent.Gate.Closed() == "", Decided: n.sinceDecided(v),
		Epoch: rec.Epoch, Primary: rec.Primary, Paired: rec.Paired(), Paused: rec.Paused,
		RaftLeader: r.Leader, RaftVoid: r.Void != "", RaftHasLeader: r.LeaderName != "", RaftTerm: r.Term,
		RaftCommitIndex: r.CommitIndex, RaftApplied: applied,
		Lease: r.LeaseLeft, PeerHeard: unknownAge, WitnessHeard: unknownAge,
		Requests: nodemetrics.Requests{Waiting: n.Endpoint.Waiting(), UnknownOutcomes: n.Endpoint.UnknownOutcomes(),
			BytesReceived: received, BytesSent: sent},
		Store: n.storeSample(), Connections: n.Limits.Sample(),
		AlarmChannels: optional.Get(n.Parts.Alarms, n.Alarms.Service.Channels),
		Backup:        backupSample(backup), Report: n.Report(),
		ClaimBackups:    optional.Get(n.Parts.Workloads, n.Workloads.ClaimBackups),
		DatabaseBackups: databaseBackups(n.Current().Applications.Databases, backup),
	}
	s.Applications = n.applications().Under(s.Report).Rows
	open, refused := n.RaftPort.Greeting()
	s.Connections["raft"] = nodemetrics.Connections{Open: open, Refused: refused}
	s.EndpointReady = s.GateOpen || route.Target != ""
	s.Certificates = n.certificateValidity()
	for _, a := range n.VIPs.States() {
		s.VIPs = append(s.VIPs, nodemetrics.VIP{
			Address: a.Address, Held: a.Held || a.HookOnly && a.HookMoved, Trouble: a.Problem != "" || a.HookFailing,
			Conflicts: a.Conflicts, Takeovers: a.Takeovers, HookFailures: a.HookFailures,
		})
	}
	if v != nil {
		addAgentMetrics(&s, v)
	}
	return s
}

// addAgentMetrics adds the agent's data.
func addAgentMetrics(s *nodemetrics.Sample, v *report.Metrics) {
	s.Armed, s.Synchronous = s.Report.Armed(), v.Status.Synchronous
	s.WritesStalled = s.Report.Get(health.WritesStalled, "").Fails()
	s.LostWrites = s.Report.Get(healthcode.WritesLost, s.Node).Fails()
	if standby := v.Status.Member(v.Status.OtherData(v.Status.Primary)); standby.GetReachable() {
		s.TakeoverBlocked = map[string]bool{}
		for _, need := range report.Needs {
			s.TakeoverBlocked[need] = standby.GetState().Lacks(need)
		}
	}
	s.PeerHeard, s.WitnessHeard, s.Failovers = age(v.PeerHeard), age(v.WitnessHeard), v.Failovers
	s.Postgres.Up, s.Postgres.StartFailures, s.Postgres.DamageFound = v.PostgresUp, v.StartFailures, v.DamageFound
	if !v.PostgresAt.IsZero() && v.PostgresUp {
		s.Postgres.Essentials = essentials(v)
	}
	if d := v.Disk; d.Total > 0 {
		s.Disk = &nodemetrics.Disk{FreeBytes: d.Free, TotalBytes: d.Total, FreeInodes: d.FreeInodes,
			Inodes: d.Inodes, Low: d.Low, Failing: d.Failing != ""}
	}
	state := v.State()
	if state == nil {
		return
	}
	s.Role = state.Role
	s.Postgres.Timeline, s.Postgres.WALFlushed, s.Postgres.Damaged = state.Timeline, state.FlushLsn, state.DataDamaged
	i := state.Integrity
	s.Data = nodemetrics.Data{VerifiedUnix: i.GetVerifiedUnixMilli() / 1000, RepairedUnix: i.GetRepairedUnixMilli() / 1000,
		KeysVerified: i.GetKeysVerified(), Scrubbing: i.GetScrub() != nil}
	standby := state.Role == string(decide.Standby)
	if standby {
		s.Postgres.WALReplayed = state.ReplayLsn
	}
	if standby || state.Role == string(decide.Primary) {
		s.Replication = &nodemetrics.Replication{LagBytes: -1, LagSeconds: -1, Streaming: state.Streaming || v.LagKnown}
		if bytes, ok := lagBytes(v.Status); ok {
			s.Replication.LagBytes = float64(bytes)
		}
		if v.LagKnown {
			s.Replication.LagSeconds = v.LagSeconds
		}
	}
}

func essentials(v *report.Metrics) *nodemetrics.Essentials {
	e := v.Postgres
	return &nodemetrics.Essentials{
		Sessions: e.Sessions, MaxSessions: e.MaxSessions, DatabaseBytes: e.DatabaseBytes,
		WALBytes: e.WALBytes, XIDAge: e.XIDAge, SlotWALBytes: e.SlotWALBytes,
		OldestTransactionSeconds: e.OldestTransaction, Commits: e.Commits, Rollbacks: e.Rollbacks, Deadlocks: e.Deadlocks,
		BlocksRead: e.BlocksRead, BlocksHit: e.BlocksHit, ChecksumFailures: e.ChecksumFailures,
	}
}

// backupSample returns nil if no backup is configured.
func backupSample(b *pb.BackupStatus) *nodemetrics.Backup {
	if b == nil {
		return nil
	}
	return &nodemetrics.Backup{
		Unstored: time.Duration(b.UnstoredMs) * time.Millisecond, StoredRevision: b.StoredRevision,
		Verified: backupTime(b.Verified), Snapshot: backupTime(b.Snapshot), Databases: backupTime(b.Databases),
		Problems: len(b.Problems),
	}
}

// databaseBackups returns nothing while the backup's contents are unknown.
func databaseBackups(configured []config.Application, b *pb.BackupStatus) map[string]time.Time {
	times := map[string]time.Time{}
	if b == nil {
		for _, d := range configured {
			times[d.Name] = time.Time{}
		}
	} else if !b.Unlisted {
		for _, d := range b.Dumps {
			times[d.Name] = backupTime(d.CurrentAt)
		}
	}
	return times
}

// backupTime parses a time of the backup's status. "", which means never, is the zero time.
func backupTime(text string) time.Time {
	t, _ := time.Parse(time.RFC3339, text)
	return t
}

// storeSample returns nil with kine's engine, and before the keys are loaded.
func (n *Node) storeSample() *nodemetrics.Store {
	if n.Replica == nil {
		return nil
	}
	st := n.Replica.Stats()
	if !st.Loaded {
		return nil
	}
	s := &nodemetrics.Store{
		Revision: st.Revision, Compacted: st.Compacted, Keys: st.Keys, Revisions: st.Revisions,
		CacheBytes: st.CacheBytes, CacheHits: st.CacheHits, CacheMisses: st.CacheMisses,
		Queued: -1, InFlight: -1, Leases: -1,
		Streams: st.Watch.Streams, Watchers: st.Watch.Watchers, LaggingWatchers: st.Watch.Lagging,
	}
	if st.Serving {
		s.Queued, s.InFlight, s.Leases = st.Queued, st.InFlight, st.Leases
	}
	return s
}

// certificateValidity returns the certificates in use, by name, for metrics.
func (n *Node) certificateValidity() map[string]monitor.Certificate {
	all := map[string]monitor.Certificate{}
	add := func(name string, v pki.Validity) {
		all[name] = monitor.Certificate{Begins: v.NotBefore, Ends: v.NotAfter}
	}
	add("postgresql", n.Certs.PostgresValidity())
	if n.ClientTLS != nil {
		add("clients", pki.ValidityOf(n.ClientTLS.Leaf()))
	}
	if source := n.ApplicationTLS(); source != nil {
		if leaf := source.Leaf(); leaf != nil {
			add("applications", pki.ValidityOf(leaf))
		}
	}
	for name, v := range n.Voter.Certificates() {
		add(memberCertificate(name), v)
	}
	return all
}
