// Package decide decides what a data node does next, given what it has observed. It is a pure
// function without I/O, clock or goroutines. So every rule can be tested as a row of a table, and a
// simulation can run millions of histories through it.
//
// Decide evaluates three tables of rules, one for each kind of action: postgresRules, syncRules and
// raftRules. In each, the first rule that applies wins. Their conditions are in takeover.go,
// switchover.go, solo.go, restart.go, rejoin.go and lost_writes.go; gate.go decides whether clients
// are served, and armed.go explains to operators why a failover would not succeed.
//
// Safety depends on these rules too. The cluster record refuses to promote a node that isn't in sync,
// but it accepts a fallback's Force in any phase, and knows nothing of lost WAL or damage. The rules
// must then keep the node from serving, and from replacing the better copy. failover/SAFETY.md has the
// argument, and failover/INVARIANTS.md the code that keeps each invariant.
package decide

import (
	"time"

	"kineshim/internal/record"
)

// Role is the current state of the local PostgreSQL.
type Role string

const (
	// Absent: there is no data directory.
	Absent Role = "absent"
	// Broken: there is a data directory, but a clone or a rewind of it was interrupted.
	Broken Role = "broken"
	// Stopped: the data directory is complete, and no PostgreSQL runs on it.
	Stopped Role = "stopped"
	// Standby: PostgreSQL runs and is in recovery.
	Standby Role = "standby"
	// Primary: PostgreSQL runs read-write.
	Primary Role = "primary"
)

// Runs reports whether PostgreSQL is running.
func (r Role) Runs() bool { return r == Standby || r == Primary }

// Never is the age of something that has not happened.
const Never = time.Duration(1<<63 - 1)

// Input is everything that a decision may depend on. Durations count back from now; Never if it has
// not happened.
type Input struct {
	Self, Other, Witness string
	// Founder: this node creates the cluster's first database.
	Founder bool
	// Record is the cluster record as applied here.
	Record *record.Record
	// Confirmed: a majority has confirmed the record since this process started.
	Confirmed bool
	// Pairing: this node has proposed to pair and doesn't know the outcome yet.
	Pairing bool
	// Reenrolled is true from this node's replacement until the next pairing. The record says nothing
	// about where its data came from.
	Reenrolled bool
	Raft       Raft
	Local      Local
	Peer       Peer
	// WAL compares the two nodes while the local PostgreSQL is in recovery.
	WAL     Comparison
	Request OperatorRequest
	Timing  Timing
	// Delayed is how long each of Delays has lasted without progress. It affects only what is reported.
	Delayed [NumDelays]time.Duration
}

// Raft is Raft as this voter sees it.
type Raft struct {
	Leader bool
	// Barrier: as leader, this node has applied everything that was committed before its term.
	Barrier bool
	// Forfeited: as leader, this node has offered its leadership, and so has no lease in this term
	// anymore.
	Forfeited bool
	LeaseLeft time.Duration
	// Void is why this voter is permanently excluded: the others know that it was wiped, restored,
	// copied, replaced or declared lost. "": it isn't excluded.
	Void string
	// WitnessHeard is, on a leader, the time since the witness answered in this term; Never if it
	// has not. WitnessSilent is the same, but counts from the start of this leadership if it has
	// not.
	WitnessHeard, WitnessSilent time.Duration
	// Regained: this node leads, and until a moment ago there had been no known leader for longer than
	// an election takes. The network may have just come back, and connections take a moment to
	// recover.
	Regained bool
	// OtherHeard and OtherSilent are the same for the other data node's voter, which may be
	// unreachable while the node itself answers.
	OtherHeard, OtherSilent time.Duration
	// WitnessFollowed and OtherFollowed are, on a leader, the time since those voters confirmed its
	// log up to the end; Never if they haven't in this term. A voter may answer heartbeats forever
	// without doing that, and then its vote is useless in a failover.
	WitnessFollowed, OtherFollowed time.Duration
	// LeadsFor is how long this node has been the leader.
	LeadsFor time.Duration
	// WitnessProblem is why the witness's vote can't be counted on, by this voter's own probe; "" if
	// it can, or if that isn't known. WitnessUnwritable: the cause is that its disk is not writable.
	WitnessProblem    string
	WitnessUnwritable bool
	// WitnessHearsOther: the witness has recently heard from the other data node.
	WitnessHearsOther bool
	// SplitFromOther is true if the other data node's committed history contradicts this one's. Peer is
	// empty then. WasSplit is true from a contradiction with any member until the next pairing.
	SplitFromOther, WasSplit bool
	// CommonLevel is the newest level of the record that all three members support; 0: not known.
	CommonLevel uint32
}

// answersButLags reports whether the voter answers heartbeats but doesn't store the log.
func (r Raft) answersButLags(heard, followed time.Duration) bool {
	return r.Leader && heard <= voterFresh && followed > voterLate
}

// Leads reports whether this node can propose, and knows the outcome of every proposal from earlier
// terms.
func (r Raft) Leads() bool { return r.Leader && r.Barrier }

// Local is this node's PostgreSQL.
type Local struct {
	Role     Role
	SystemID uint64
	Timeline uint32
	// LSN is the end of the WAL that is safe on this disk: flushed on a primary; received and
	// flushed, or replayed, on a standby.
	LSN record.LSN
	// UnverifiedSinceStart is true until the last start of PostgreSQL is known to have cost no
	// acknowledged write. Rules ask mayHaveLostWAL, which also counts a proof in this input.
	UnverifiedSinceStart bool
	// UpFor is the time since that start.
	UpFor time.Duration
	// LackedWALAgo is how long ago the comparison was last LacksWAL; 0 if it wasn't since that start.
	LackedWALAgo time.Duration
	// Checked: since PostgreSQL started, the table has been compared with its digests, and it isn't
	// known to end before the other node's. CheckFailingFor is how long that has been impossible.
	Checked         bool
	CheckFailingFor time.Duration
	// DelaysRepair: this node, as the standby or as the source, isn't ready for the clone that repairs
	// the standby.
	DelaysRepair bool
	// LostWAL: as a primary, this node has lost WAL, and may have written other WAL in its place.
	LostWAL bool
	// MayOutdoPeer: the data here may be the only good copy of something in an application's database.
	MayOutdoPeer bool
	// HandedOverRecently is true for a day after this node has begun an automatic switchover for a
	// finding in an application's database.
	HandedOverRecently bool
	// TookOverAt is the end of the WAL with which this process began the record's epoch; 0: it didn't.
	// Disowned: it has decided never to serve in that epoch.
	TookOverAt record.LSN
	Disowned   bool
	// Superseded is true if this primary has proposed its next epoch, which may be committed at any
	// time.
	Superseded bool
	// SteppedDownAt is where the WAL ended when this node stopped PostgreSQL for a switchover in the
	// record's epoch. It is 0 if it didn't, or may have served since.
	SteppedDownAt record.LSN
	// MarkerEpoch and MarkerTimeline are the last timeline that this node itself began, and its
	// epoch; 0: none. An epoch without a timeline is an interrupted promotion.
	MarkerEpoch    uint64
	MarkerTimeline uint32
	// PromotedEpoch is the epoch for which this process promoted the running PostgreSQL; 0: it
	// didn't.
	PromotedEpoch uint64
	PromotedLSN   record.LSN
	// Frozen: this node has stopped the standby's walreceiver, so LSN doesn't move.
	Frozen bool
	// WALUncheckedFor is how long it has been unknown whether a frozen standby can replay all its WAL;
	// 0 if it can.
	WALUncheckedFor time.Duration
	// UpstreamUnclear: an attempt to stop or start the walreceiver has not succeeded yet, so LSN may
	// move, or nothing may stream.
	UpstreamUnclear bool
	// Streaming: the standby's walreceiver is connected. NotStreaming is how long it has been
	// disconnected from a serving primary.
	Streaming    bool
	NotStreaming time.Duration
	// SettingsTooSmall: the standby replays nothing until PostgreSQL restarts with settings as
	// large as its primary's.
	SettingsTooSmall bool
	// WALRemoved: the standby doesn't stream, and the primary no longer has the WAL that comes
	// next.
	WALRemoved bool
	// Served: this process has served clients as the primary in the record's epoch.
	Served bool
	// DownFor is how long PostgreSQL has been down. WritesFailingFor is how long write probes have
	// failed.
	DownFor, WritesFailingFor time.Duration
	// HungFor is the part of WritesFailingFor since the engine or a probe last completed a write.
	HungFor time.Duration
	// UnresponsiveFor is how long each observation of PostgreSQL has failed or timed out.
	UnresponsiveFor time.Duration
	// SetupFailingFor is how long the steps from the promotion to a running engine have failed.
	SetupFailingFor time.Duration
	// StartFailures counts consecutive failed starts that the data may have caused. StartFailed: the
	// last start failed, for whatever reason.
	StartFailures int
	StartFailed   bool
	// KeepData is true if the data directory must be kept, because its lost writes could not all be
	// listed.
	KeepData bool
	// VIPsDown counts the virtual addresses that this node has been unable to hold for some seconds.
	VIPsDown int
	// Unread is true if the last inspection of the data directory failed, as for lack of permission.
	// Intact data may then appear as Broken.
	Unread bool
	// AccessDenied is true if a permission error has just kept this standby from streaming or rewinding.
	AccessDenied bool
	// WALMissing: the last start failed because WAL that recovery needs is missing.
	WALMissing bool
	// SnapshotPending is true if PostgreSQL is stopped, and needs the end of a transaction to start; see
	// pending_snapshot.go. FollowFailed is true if it then got no WAL from a primary that answers.
	SnapshotPending, FollowFailed bool
	// FinishedRecovery is true if this node has ended a pending snapshot by writing WAL of its own, and
	// has not been promoted or cloned since.
	FinishedRecovery bool
	// RewoundEpoch is the epoch of the last rewind: there is only one attempt in each epoch.
	RewoundEpoch uint64
	// Successor is the system identifier of a complete new database beside this one, or of one that
	// is half moved into its place; 0: there is none.
	Successor uint64
	Disk      Disk

	// The rest applies to a primary only.

	// Session: the sentinel session is alive. EpochCommitted: the epoch's row is committed in this
	// life of PostgreSQL. Engine: the etcd engine runs on it.
	Session, EpochCommitted, Engine bool
	// Solo: kineshim acknowledges commits itself.
	Solo bool
	// StandbyStalled is how long the standby has failed to acknowledge what it should have; 0: it
	// keeps up.
	StandbyStalled time.Duration
	// HeldUp: the standby makes progress, but is so far behind that clients' writes wait too long.
	HeldUp bool
	// StandbyStreams: the standby's walsender is streaming. LagBytes is what the standby has yet to
	// flush.
	StandbyStreams bool
	LagBytes       uint64
	// StandbyAhead: the standby claims WAL that this primary doesn't have.
	StandbyAhead bool
	// Proven: since kineshim stopped acknowledging commits, each commit has been shown to wait for
	// the standby.
	Proven bool
	// JoinBackoff: an attempt to make commits wait for the standby has failed recently.
	JoinBackoff bool
	// Slot: the standby's replication slot exists. StaleWalsender: a walsender's standby has
	// disconnected.
	Slot, StaleWalsender bool
	// SlotLost: that slot has lost WAL, and is inactive.
	SlotLost bool
	// Granted: this primary has permitted the standby to destroy its data, and has not seen it
	// stream since.
	Granted bool
}

// Peer is the other data node, as it reports itself.
type Peer struct {
	// Age is the time since its last message; Never if there was none. Silent is the same, but
	// counts from this process's start if there was none.
	Age, Silent time.Duration
	// HeardFor is how long its messages have arrived without a silence.
	HeardFor time.Duration
	// SinceLeader: its last message is newer than this node's leadership.
	SinceLeader bool
	// Refused: its port refuses connections, so its process is dead and its machine alive.
	Refused  bool
	Epoch    uint64
	Role     Role
	Timeline uint32
	SystemID uint64
	// Confirmed is as in Input.
	Confirmed bool
	// PositionPending is true if its PostgreSQL runs, but hasn't reported a WAL position since the
	// local one started.
	PositionPending bool
	// LacksFallbackWAL is true if it hasn't reported the WAL that the record requires of the fallback.
	LacksFallbackWAL bool
	// CannotStart: the last start of its PostgreSQL failed, or it is void and keeps PostgreSQL stopped.
	CannotStart bool
	// DataComplete: its data directory is complete.
	DataComplete bool
	Streaming    bool
	GateOpen     bool
	// Relief: it is the primary and asks this node to take over.
	Relief bool
	// Switchover is true if that request is a planned one, which ends by itself if it isn't followed.
	Switchover bool
	// Leaving: it is being stopped.
	Leaving bool
	Disk    Disk
	// Replay is why its PostgreSQL, a standby, could not be promoted quickly; "" if it could.
	Replay string
	// Unready is why its takeover would fail or leave clients without service, by its own
	// rehearsal; nil if it wouldn't. It affects what is reported, never whether it takes over.
	Unready []string
	// DelaysRepair is as in Local.
	DelaysRepair bool
	// TablePending: it is about to report where its table ends.
	TablePending bool
	// VIPsDown counts the virtual addresses that it can't hold, or couldn't a moment ago.
	VIPsDown int
	// NotReadyFor is how long it has reported that its PostgreSQL is down.
	NotReadyFor time.Duration
}

// OperatorRequest is what operators have asked for and is still in progress.
type OperatorRequest struct {
	// SwitchTo is the node that is to become the primary; "": no switchover is in progress.
	SwitchTo string
	// Drained: for that switchover, the engine has been stopped and the standby has everything.
	Drained bool
	// Force: promote this node although it may lack writes.
	Force bool
	// ForceAcceptsWALLoss is true if that also applies to WAL that it can't replay.
	ForceAcceptsWALLoss bool
	// AcceptLoss: serve what can be read of a damaged table.
	AcceptLoss bool
	// Replace is the member that is being replaced; "": none. Pairing is suspended meanwhile.
	Replace string
	// Migrating: the other node is to become the primary with a new database that it has copied from
	// this one. WritesStopped: for that, the engine has been stopped, and so have all other writers.
	Migrating, WritesStopped bool
	// Waiver lets a requested handover do without the witness.
	Waiver Waiver
	// Stopping: this process is about to exit.
	Stopping bool
}
