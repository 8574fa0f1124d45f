// Package report describes a data node and its cluster: to the other data node, to operators and to
// monitoring. It changes nothing.
package report

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/decide"
	"kineshim/failover/state"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/internal/version"
	pb "kineshim/proto"
)

// Status returns the cluster as this node sees it.
func Status(node *datanode.Node, v *datanode.View) *pb.StatusResponse {
	self, rec, rs := NodeState(node, v), v.Record, &v.Raft
	r := &pb.StatusResponse{
		ClusterId: node.ClusterID, Node: v.Self, Version: node.Version, Busy: busyText(v),
		Epoch: rec.Epoch, Primary: rec.Primary, Mode: rec.Mode(), InSync: slices.Clone(rec.InSync),
		Timeline: rec.Timeline, Level: rec.Level(), Paused: rec.Paused, Revoked: slices.Clone(rec.Revoked),
		Leader: rs.LeaderName, Term: rs.Term,
	}
	me := nodeStatus(&v.In, self, true)
	other := &pb.NodeStatus{Name: v.Other, Role: "data", HeardMs: -1}
	if v.Peer.Last != nil {
		other = nodeStatus(&v.In, v.Peer.Last, false)
	} else {
		other.Health = "no message since this process started"
	}
	if why := rs.Apart[v.Other]; why != "" && !other.Reachable {
		other.Health = why
	}
	r.OtherMayServe = onlyWitnessHears(v, other)
	w := witnessStatus(v, other)
	r.Nodes = []*pb.NodeStatus{me, other, w}
	slices.SortFunc(r.Nodes[:2], func(x, y *pb.NodeStatus) int { return strings.Compare(x.Name, y.Name) })
	r.Serving = self.GateOpen || other.Reachable && other.State.GateOpen
	for _, n := range []*pb.NodeStatus{me, other} {
		if n.Reachable && n.State != nil && n.Name == rec.Primary {
			r.Synchronous = n.State.StandbyGates
		}
	}
	// The cause first.
	r.NotArmed = append(notePrograms(r, rs), notArmed(v, me, other, r.Serving)...)
	r.Armed = len(r.NotArmed) == 0
	for _, n := range r.Nodes[:2] {
		n.InSync = slices.Contains(rec.InSync, n.Name)
	}
	certificates := node.Store.Certificates()
	for _, n := range r.Nodes {
		n.Health = withCertificate(n.Health, certificates[n.Name], v.Now)
		if !n.Reachable {
			n.Exclusion = string(rs.Exclusions[n.Name])
			n.DialFailure, n.DialAddress = string(rs.DialFailures[n.Name].Kind), rs.DialFailures[n.Name].Address
		}
	}
	noteRemote(w, v)
	setLag(r)
	return r
}

// onlyWitnessHears reports whether the other data node is unreachable from here, but may be serving.
func onlyWitnessHears(v *datanode.View, other *pb.NodeStatus) bool {
	return !other.Reachable && v.In.OtherMayServe() == decide.HeardByWitness
}

// notArmed returns why an automatic failover would not succeed, as far as this node can tell.
func notArmed(v *datanode.View, me, other *pb.NodeStatus, serving bool) []string {
	in, witnessApart := &v.In, v.Raft.Apart[v.Witness]
	if in.Raft.Void != "" {
		return decide.NotArmed(in)
	}
	if in.Record.Primary == v.Self {
		why := slices.Clone(v.NotArmed)
		if !me.State.GateOpen { // even if the other node serves, by a record that hasn't arrived yet
			why = append(why, "the primary "+v.Self+" is not serving clients: "+whyClosed(me.State))
		}
		return append(why, stalledWrites(me)...)
	}

	linkIsCut := v.Other + " is not reachable from " + v.Self + ", but the witness hears it: check their connection"
	reachesWitness := v.Raft.LeaderName != "" || v.Raft.Probes[v.Witness].LastSucceeded
	var why []string
	switch {
	case !serving && v.Raft.Exclusions[v.Other] == healthcode.Disowned:
		return []string{v.Raft.Apart[v.Other]}
	// The log's content is not confirmed before there is a leader.
	case !in.Record.Initialized() && in.Local.Role != decide.Absent && other.Reachable:
		return []string{v.Self + " has not heard from a Raft leader since it started, and can't know which server may serve"}
	case !in.Record.Initialized() && onlyWitnessHears(v, other):
		return []string{linkIsCut}
	case !in.Record.Initialized() && in.Local.Role != decide.Absent:
		return []string{"there is no majority: " + v.Self +
			" has not reached one since it started, and can't know which server may serve"}
	case !in.Record.Initialized() && other.State.GetEpoch() > 0:
		return []string{v.Self + " has not received the cluster record yet"}
	case !in.Record.Initialized():
		return []string{"the cluster is not initialized yet"}
	case decide.AwaitsOther(in) != "":
		why = append(why, decide.AwaitsOther(in))
	case onlyWitnessHears(v, other):
		why = append(why, "the primary "+linkIsCut)
	case !other.Reachable && witnessApart != "":
		why = append(why, "there is no majority: the primary "+v.Other+
			" is not reachable from "+v.Self+", and failover needs "+in.TheWitness()+": "+witnessApart)
	case !other.Reachable && !reachesWitness:
		why = append(why, "there is no majority: "+v.Self+" reaches neither the primary "+v.Other+" nor "+in.TheWitness())
	case !other.Reachable && me.State.AwaitsWALCheck(): // its takeover problems say why
		why = append(why, "the primary "+v.Other+" is not reachable from "+v.Self)
	case !other.Reachable && in.Record.Paired() && !in.Record.Paused && !in.Local.SnapshotPending:
		why = append(why, "the primary "+v.Other+" is not reachable from "+v.Self+
			": run shimctl status on "+v.Other+", or wait for the failover")
	case !other.Reachable:
		why = append(why, "the primary "+v.Other+" is not reachable from "+v.Self+
			", which will not take over automatically")
	case !serving:
		why = append(why, "the primary "+v.Other+" is not serving clients: "+whyClosed(other.State))
	}
	if in.Record.Paused {
		why = append(why, "an operator has paused automatic failover (shimctl resume)")
	}
	if other.Reachable {
		why = append(why, stalledWrites(other)...)
	}
	if in.Record.Paired() {
		why = append(why, state.Reasons(me.State.TakeoverProblems)...)
	} else {
		for _, reason := range whySolo(v, me, other) {
			if !slices.Contains(why, reason) {
				why = append(why, reason)
			}
		}
	}
	if me.Health != "ok" &&
		(!in.Record.Paired() || len(why) == 0 && (in.Local.Role != decide.Standby || !in.Local.Streaming)) {
		why = append(why, v.Self+": "+me.Health)
	}
	if len(why) == 0 { // the primary may know more, such as that the witness doesn't store the record
		return other.State.GetNotArmed()
	}
	return why
}

// whySolo returns why this standby may not take over: the primary's reasons if they are known, and
// otherwise the one that was recorded.
func whySolo(v *datanode.View, me, primary *pb.NodeStatus) []string {
	if why := primary.State.GetNotArmed(); primary.Reachable && len(why) > 0 {
		return why
	}
	if primary.Reachable && primary.State.GetAppliedIndex() > me.State.GetAppliedIndex() {
		return []string{v.Self + " has not received the latest cluster record yet"}
	}
	return []string{v.Self + " may lack acknowledged writes" + soloSince(v.Record)}
}

// soloSince returns a clause that says when and why the primary became solo; "" if no Solo event
// caused that. The stored reason is in the present tense, so the clause marks it as past.
func soloSince(rec *record.Record) string {
	for _, e := range slices.Backward(rec.History) {
		if e.Epoch != rec.Epoch || e.Kind == record.Pair {
			break
		}
		if e.Kind == record.Solo {
			return fmt.Sprintf(", because %s began to serve without it at %s UTC (the reason then: %s)",
				rec.Primary, time.UnixMilli(e.AtUnixMilli).UTC().Format(time.DateTime), e.Why)
		}
	}
	return ""
}

// notePrograms adds the members' versions to the status. It returns a reason why failover isn't
// armed for each member that is too old to participate.
func notePrograms(r *pb.StatusResponse, rs *state.RaftStatus) []string {
	var why []string
	for _, n := range r.Nodes {
		p := rs.Programs[n.Name]
		n.Version, n.Level = p.Version, p.Level
		// Newer than Raft's: it arrives ten times a second.
		if v := n.GetState().GetVersion(); v != "" {
			n.Version = v
		}

		const tooOld = "its version is too old to take part"
		switch {
		case rs.Exclusions[n.Name] == healthcode.TooOld: // its state still arrives, so it is reachable
			n.Health, n.Exclusion = tooOld, string(healthcode.TooOld)
			why = append(why, version.Describe(n.Name, n.Version))
		case n.IsOutdated(r):
			n.Health = tooOld
			why = append(why, n.Name+" runs an older version, which no longer understands the cluster record: upgrade it")
		}
	}
	return why
}

// stalledWrites returns a reason if the primary's writes are stalled.
func stalledWrites(primary *pb.NodeStatus) []string {
	if t := primary.State.GetWriteTrouble(); t != "" {
		return []string{"on the primary " + primary.Name + ", " + t}
	}
	return nil
}

// whyClosed returns why a primary doesn't answer, including what keeps its PostgreSQL down.
func whyClosed(s *pb.NodeState) string {
	if s.RoleReason == "" || s.Role == string(decide.Primary) {
		return s.GateReason
	}
	return s.GateReason + ": " + s.RoleReason
}

// setLag fills in how far the standby is behind the primary.
func setLag(r *pb.StatusResponse) {
	var primary *pb.NodeStatus
	for _, n := range r.Nodes[:2] {
		if n.Name == r.Primary {
			primary = n
		}
	}
	if primary == nil || primary.State == nil || !primary.Reachable {
		return
	}
	for _, n := range r.Nodes[:2] {
		if n != primary && n.State != nil && n.State.DataComplete && n.State.FlushLsn != 0 {
			n.LagKnown = true
			if primary.State.FlushLsn > n.State.FlushLsn {
				n.LagBytes = primary.State.FlushLsn - n.State.FlushLsn
			}
		}
	}
}

// nodeStatus describes a data node.
func nodeStatus(in *decide.Input, s *pb.NodeState, self bool) *pb.NodeStatus {
	n := &pb.NodeStatus{Name: s.Node, Role: "data", Self: self, Reachable: true, State: s, Health: "ok"}
	if !self {
		n.HeardMs = in.Peer.Age.Milliseconds()
		n.Reachable = in.Peer.Age <= in.Timing.Silence && !in.Peer.Refused
	}
	primary := in.Record.Primary == s.Node
	switch {
	case s.Void != "":
		n.Health = "out of the cluster: " + s.Void
	case !n.Reachable && in.Peer.Refused && !self:
		n.Health = "not running"
	case !n.Reachable:
		n.Health = fmt.Sprintf("silent for %v", (time.Duration(n.HeardMs) * time.Millisecond).Round(100*time.Millisecond))
	case primary && !s.GateOpen:
		n.Health = "not serving: " + whyClosed(s)
	case !primary && s.Role == string(decide.Standby) && !s.Streaming && in.Record.Initialized():
		n.Health = "not streaming"
	case s.Role != string(decide.Standby) && s.Role != string(decide.Primary):
		n.Health = s.Role
		if s.RoleReason != "" {
			n.Health += ": " + s.RoleReason
		}
	}
	if s.ReplayTrouble != "" && n.Reachable {
		n.Health = withTrouble(n.Health, s.ReplayTrouble)
	}
	if s.WriteTrouble != "" && n.Reachable {
		n.Health = withTrouble(n.Health, s.WriteTrouble)
	}
	if s.DiskTrouble != "" && n.Reachable {
		n.Health = withTrouble(n.Health, s.DiskTrouble)
	}
	return n
}

// witnessStatus describes the witness as the leader sees it.
func witnessStatus(v *datanode.View, other *pb.NodeStatus) *pb.NodeStatus {
	rs := &v.Raft
	w := &pb.NodeStatus{Name: v.Witness, Role: "witness", HeardMs: -1,
		Health: "unknown: only the Raft leader has contact with it"}
	if why := rs.Apart[v.Witness]; why != "" {
		w.Health = why
		return w
	}
	if age, ok := rs.Heard[v.Witness]; ok {
		w.HeardMs = age.Milliseconds()
	} else if p := v.Peer.Last; !rs.Leader && p != nil && p.Leader && p.WitnessContactMs >= 0 {
		w.HeardMs = p.WitnessContactMs + v.Now.Sub(v.Peer.At).Milliseconds()
	} else if rs.Leader || p != nil && p.Leader {
		w.Health = "no response since the last election"
	}
	if w.HeardMs >= 0 {
		w.Reachable = w.HeardMs < state.VoterReachable.Milliseconds()
		w.Health = "ok"
		if !w.Reachable {
			w.Health = fmt.Sprintf("silent for %v", (time.Duration(w.HeardMs) * time.Millisecond).Round(100*time.Millisecond))
		}
	}

	answersProbes := rs.Probes[v.Witness].LastSucceeded
	otherLeads := other.Reachable && other.State.GetLeaseLeftMs() > 0
	// A deposed leader whose disk is stuck still has its own, outdated view.
	hasLeadersView := rs.LeaseLeft > 0 || (otherLeads && !rs.Leader)
	leaderLostContact := w.HeardMs >= 0 || !v.In.Raft.WitnessHearsOther

	switch {
	case w.Reachable || !answersProbes:
	case !hasLeadersView: // this node's own probes decide
		w.Reachable, w.Health, w.HeardMs = true, "ok", -1
	case otherLeads && leaderLostContact:
		w.UnreachableFrom, w.Health = v.Other, "answers "+v.Self+", but not "+v.Other
	case w.HeardMs < 0: // it answers a new leader only once it has stored the term
		w.Reachable = true
	}

	if problem := rs.Probes[v.Witness].Problem; problem != "" && w.Reachable {
		w.Health = problem
	}
	return w
}

// noteRemote completes the status of a remote witness.
func noteRemote(w *pb.NodeStatus, v *datanode.View) {
	m, _ := v.Record.Member(v.Witness)
	if !m.Remote() {
		return
	}
	w.Remote, w.RemoteAddress = true, m.Address

	// kineshim init --witness only reserves the witness's place, until a replacement fills it.
	neverPaired := v.Record.StartLevel() != 0
	if neverPaired && len(v.Record.Replaced) == 0 && !w.Reachable {
		w.Health, w.Exclusion = "it has not joined yet", string(healthcode.NotJoined)
	}
}

// withCertificate adds a warning to a member's health if its certificate expires soon.
func withCertificate(before string, v pki.Validity, now time.Time) string {
	if !v.Overdue(now) {
		return before
	}
	text := fmt.Sprintf("its certificate expires on %s and was not renewed: see its log",
		v.NotAfter.UTC().Format(time.DateTime))
	if !v.NotAfter.After(now) {
		text = fmt.Sprintf("its certificate expired on %s: see its log", v.NotAfter.UTC().Format(time.DateTime))
	}
	return withTrouble(before, text)
}

// withTrouble adds another problem to a member's health.
func withTrouble(before, trouble string) string {
	if before == "ok" {
		return trouble
	}
	return before + "; " + trouble
}

// busyText describes the work in progress.
func busyText(v *datanode.View) string {
	switch {
	case v.Requests.SwitchTo != "":
		return "switching over to " + v.Requests.SwitchTo
	case v.In.Request.Force:
		return "promoting by force"
	case v.Requests.Migrating:
		return v.Other + " is taking over with a new database"
	case v.Requests.UpgradeTo != 0:
		return fmt.Sprintf("upgrading to PostgreSQL %d: %s", v.Requests.UpgradeTo, v.Requests.UpgradeStep)
	case v.Requests.Restores > 0:
		return "restoring a snapshot"
	case v.Requests.StopDelayedBy != "":
		return "stopping as soon as " + v.Other + " can take over"
	case v.Requests.Leaving:
		return "stopping"
	case v.Requests.DatabaseLoads > 0:
		return "restoring or importing a database"
	}
	if p := v.Plan.Postgres; p.Action != decide.None && v.Lanes[state.PostgresLane].Running == p.Action {
		return string(p.Action) + ": " + p.Why
	}
	return ""
}
