package report

import (
	"strings"

	"kineshim/failover/datanode"
	"kineshim/failover/decide"
	"kineshim/failover/gate"
	"kineshim/failover/state"
	"kineshim/internal/damage"
	"kineshim/internal/damage/damagepb"
	"kineshim/postgres"
	pb "kineshim/proto"
)

// NodeState returns what this node reports about itself, to the other data node and in its status.
func NodeState(node *datanode.Node, v *datanode.View) *pb.NodeState {
	l, raft := &v.In.Local, &v.Raft
	s := &pb.NodeState{
		Node: v.Self, ServerId: node.ServerID, Version: node.Version, Instance: node.Instance,
		ClientUrls: node.ClientURLs, Leaving: v.Requests.Leaving, UpgradingTo: uint32(v.Requests.UpgradeTo),
		SupportsRemoteWitness: true, MemoryBytes: uint64(node.MemoryBytes),

		Epoch: v.Record.Epoch, RecordConfirmed: v.Confirmed, Void: raft.Void, Leader: raft.Leader, Term: raft.Term,
		LeaseLeftMs: raft.LeaseLeft.Milliseconds(), CommitIndex: raft.CommitIndex,
		WitnessContactMs: -1, WitnessReachable: raft.Probes[v.Witness].Reachable, SplitFrom: raft.SplitFrom,

		PostgresMajor: uint32(node.Postgres.Major()), SystemId: l.SystemID, Timeline: l.Timeline,
		FlushLsn: uint64(l.LSN), ReplayLsn: uint64(v.Run.Obs.ReplayLSN), Streaming: l.Streaming,
		FlushLsnAgeMs: lsnAgeMs(v),
		DataComplete:  l.Role != decide.Absent && l.Role != decide.Broken, StartFailed: l.StartFailed,
		Progress: Progress(v.Postgres.Progress), Rebuilt: v.Rebuild.Nonce,
		LostWrites: node.LostWrites.Summary(), LostWritesDoubt: node.LostWrites.Doubt(),

		GateOpen: v.Admits || v.Draining(), GateReason: v.Plan.Closed, WriteTrouble: v.Primary.WriteTrouble,
		StandbyGates: l.Proven && !l.Solo && l.Role == decide.Primary, UnknownOutcomes: node.Engine.UnknownOutcomes(),
		WantsRelief: v.Plan.Relief != "", ReliefReason: v.Plan.Relief, SwitchoverReason: v.Requests.SwitchWhy,

		DiskTrouble: diskTrouble(v), DataDamaged: l.Disk.Damage != damage.None, Integrity: integrity(node, v),
		DiskLow: l.Disk.Low, DiskRoomy: l.Disk.Roomy, DiskFull: l.Disk.Full, DiskFailing: l.Disk.Failing,
		DiskFreeBytes: uint64(v.Disk.Free), DiskTotalBytes: uint64(v.Disk.Total),
		CollationChanged: node.CollationChanged != nil && node.CollationChanged(), Vips: node.VIPStates(),
		UnavailablePorts: node.UnavailablePorts(),
	}
	s.Role, s.RoleReason = roleText(v)
	s.TakeoverProblems = takeoverProblems(v, s.Vips, s.UnavailablePorts...)
	_, s.AppliedIndex = node.Store.Record()
	if v.Record.Primary == v.Self {
		s.NotArmed = v.NotArmed
		s.StartFailed = l.StartFailed && !l.SnapshotPending // the standby should wait: the next start succeeds
	} else {
		s.SnapshotPending = l.SnapshotPending
	}
	if l.Role == decide.Standby {
		s.ReplayTrouble = v.Standby.Replay.Trouble
	}
	if node.Addresses != nil {
		s.Addresses = node.Addresses()
	}
	if node.ClientAdvice != nil {
		s.ClientAdvice = node.ClientAdvice()
	}
	if !s.GateOpen && s.GateReason == "" {
		s.GateReason = gate.ErrNoLease.Error()
		if v.Record.Primary != v.Self { // before the agent's first decision
			s.GateReason = "kineshim is starting"
		}
	}
	if age, ok := raft.Heard[v.Witness]; ok {
		s.WitnessContactMs = age.Milliseconds()
	}
	return s
}

// lsnAgeMs returns the age of the reported WAL position, rounded up; -1 if it is unknown.
func lsnAgeMs(v *datanode.View) int64 {
	age, known := v.PositionAge(v.Now)
	if !known {
		return -1
	}
	return age.Milliseconds() + 1
}

// integrity returns what is known about this node's copy of the data.
func integrity(node *datanode.Node, v *datanode.View) *pb.Integrity {
	d, table := &v.Postgres.Data, &v.Run.Table
	i := &pb.Integrity{
		DamageScope: d.Damage.Scope().String(), Damage: d.Damage.Worst().What, Disk: node.DiskName,
		VerifiedUnixMilli: pb.UnixMilli(d.Verified.At), KeysVerified: d.Verified.Keys,
		Scrub: Progress(v.Scrubs.Progress), ScrubError: v.Scrubs.Failure, ScrubRemedy: v.Scrubs.Remedy,
		RepairedUnixMilli: pb.UnixMilli(d.Repair.At), Repaired: d.Repair.What, TablePending: v.ExtentPending(),
		WithdrawnUnixMilli: pb.UnixMilli(d.Repair.WithdrawnAt), Withdrawn: d.Repair.Withdrawn,
		SetAside: v.Repairs.SetAside,
		Findings: damagepb.Findings(d.Damage),
	}
	obstacle, cause := v.RepairObstacle(v.Now)
	i.RepairObstacle = obstacle
	if cause != nil {
		i.RepairError = strings.ToValidUTF8(cause.Error(), "?") // it may quote an application's row
	}
	if e := table.Extent; table.ExtentKnown {
		i.TableRow, i.TableAccess, i.TableLsn = e.Row, e.Access, uint64(e.LSN)
	}
	return i
}

// roleText returns the role for operators and for the other data node, naming any long-running
// work.
func roleText(v *datanode.View) (role, why string) {
	lane, pg := &v.Lanes[state.PostgresLane], &v.Postgres
	failure := lane.LastFailure(v.Now)
	if err := v.Rebuild.LastErr; failure == "" && err != nil && v.Record.Primary == v.Other {
		failure = err.Error() // the lane forgets it when PostgreSQL is started between two attempts
	}
	failure = strings.ToValidUTF8(failure, "?") // it may quote damaged data

	step := pg.Progress.Step
	if failure != "" && step != postgres.StepAwaitTransaction {
		if step != "" {
			step += "; "
		}
		step += "the last attempt failed: " + failure
	}

	switch lane.Running {
	case decide.InitDB, decide.Start, decide.StartFollowing:
		return "starting", step
	case decide.Clone:
		return "cloning", step
	case decide.Rewind:
		return "rewinding", step
	case decide.Stop:
		return "stopping", ""
	case decide.Promote:
		return "promoting", ""
	}
	if pg.Inspecting && v.In.Local.Role == decide.Absent { // or a restarted primary would not wait for this node
		return "starting", "reading the data directory"
	}
	if v.In.Local.Role == decide.Broken && failure == "" {
		if failure = pg.Unread; failure == "" {
			failure = pg.Data.Why + "; it will be replaced as soon as there is a primary to clone"
		}
	}
	return string(v.In.Local.Role), failure
}

// damagedText is short enough for a column of shimctl status.
const damagedText = "its data are damaged"

// diskTrouble describes what is wrong with this node's disk or data; "" if nothing is.
func diskTrouble(v *datanode.View) string {
	switch {
	case v.Disk.Trouble() != "":
		return v.Disk.Trouble()
	case v.Postgres.Data.Damage.Scope() != damage.None:
		return damagedText
	}
	return ""
}

// Progress converts the progress of a long action; nil if there is none.
func Progress(p postgres.Progress) *pb.Progress {
	if p.What == "" {
		return nil
	}
	return &pb.Progress{
		What: p.What, Step: p.Step, DoneBytes: p.DoneBytes, TotalBytes: p.TotalBytes, ElapsedMs: p.Elapsed.Milliseconds(),
	}
}
