// Package decide decides what a data node does next, given what it has observed. It is a pure
// function without I/O, clock or goroutines. So every rule can be tested as a row of a table, and a
// simulation can run millions of histories through it.
//
// Decide evaluates three tables of rules, one for each kind of action: postgresRules, syncRules and
// raftRules. In each, the first rule that applies wins. Their conditions are in takeover.go,
// switchover.go, solo.go, restart.go and rejoin.go; gate.go decides whether clients are served, and
// armed.go explains to operators why a failover would not succeed.
//
// Safety doesn't depend on these rules. It rests on the cluster record's own checks, on
// PostgreSQL's synchronous replication and on the gate. The rules provide liveness, and never ask
// for anything that the record would have to refuse.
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
	Raft    Raft
	Local   Local
	Peer    Peer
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
	// Unverified is true until the last start of PostgreSQL is known to have cost no acknowledged write.
	Unverified bool
	// UpFor is the time since that start.
	UpFor time.Duration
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
	// SteppedDownAt is where the WAL ended when this node stopped PostgreSQL for a switchover in the record's
	// epoch. It is 0 if it didn't, or may have served since.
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
	// UnresponsiveFor is how long each observation of PostgreSQL has failed or timed out.
	UnresponsiveFor time.Duration
	// SetupFailingFor is how long the steps from the promotion to a running engine have failed.
	SetupFailingFor time.Duration
	// StartFailures counts consecutive failed starts that the data may have caused. StartFailed: the
	// last start failed, for whatever reason.
	StartFailures int
	StartFailed   bool
	// KeepData is true if the data directory must be kept, because its lost writes could not all be listed.
	KeepData bool
	// VIPsDown counts the virtual addresses that this node has been unable to hold for some seconds.
	VIPsDown int
	// WALMissing: the last start failed because WAL that recovery needs is missing.
	WALMissing bool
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
	// PositionPending is true if its PostgreSQL runs, but hasn't reported a WAL position since the local
	// one started.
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
	// AcceptLoss: serve what can be read of a damaged table.
	AcceptLoss bool
	// Replace is the member that is being replaced; "": none. Pairing is suspended meanwhile.
	Replace string
	// Migrating: the other node is to become the primary with a new database that it has copied from
	// this one. WritesStopped: for that, the engine has been stopped, and so have all other writers.
	Migrating, WritesStopped bool
	// Stopping: this process is about to exit.
	Stopping bool
}

// Timing holds the configured timeouts.
type Timing struct {
	// Silence is how long the other data node may be silent before it counts as gone. Raft's voters
	// promise their leader the same time.
	Silence time.Duration
	// ReplicationStall is how long commits may wait for a standby.
	ReplicationStall time.Duration
	// WitnessLostAfter is how long the witness may be silent before the record stops relying on it.
	WitnessLostAfter time.Duration
	// RestartWait is how long a restarted node waits for the other one before it is promoted.
	RestartWait time.Duration
}

const (
	// writesFailingAfter is how long write probes must fail before the primary gives up its role:
	// longer than a slow checkpoint.
	writesFailingAfter = 3 * time.Second
	// hungAfter is when a hung PostgreSQL is killed and restarted because no other node can take
	// over.
	hungAfter = 15 * time.Second
	// UnresponsiveLimit is how long a PostgreSQL in recovery may leave all observations unanswered. It
	// allows for a stalled disk, because a restarted standby can't take over until it is verified again.
	UnresponsiveLimit = 30 * time.Second
	// deferStartFor is how long the start of PostgreSQL waits for the other node's promotion:
	// several times what that takes.
	deferStartFor = time.Second
	// startGrace is how long a primary's PostgreSQL may take to start before the other node is
	// asked to take over.
	startGrace = 3 * time.Second
	// notReadyGrace is how long a leader waits for the recorded primary's PostgreSQL before it
	// takes over.
	notReadyGrace = time.Second
	// followTimeout is how long a standby tries to stream from a serving primary before it is
	// rewound or cloned.
	followTimeout = 10 * time.Second
	// startAttempts is how many times a standby's PostgreSQL may fail to start before it is cloned.
	startAttempts = 5
	// voterFresh is how recently both other voters must have answered for the cluster to be paired,
	// since any two of the three must be able to form a majority.
	voterFresh = time.Second
	// voterLate is how long a voter may be silent before that is reported. It allows for a write to a
	// slow disk, or a lost packet on a slow link.
	voterLate = 3 * time.Second
	// witnessRemembers is a little more than how long the witness reports a data node as heard.
	witnessRemembers = 6 * time.Second
	// joinLagBytes is how far behind the standby may be when commits begin to wait for it.
	joinLagBytes = 1 << 20
)

func (in *Input) isPrimary() bool {
	return in.Record.Initialized() && in.Record.Primary == in.Self
}

func (in *Input) otherIsPrimary() bool {
	return in.Record.Initialized() && in.Record.Primary == in.Other
}

// serves reports whether PostgreSQL runs read-write in the record's epoch.
func (in *Input) serves() bool {
	return in.isPrimary() && in.Local.Role == Primary && in.Local.PromotedEpoch == in.Record.Epoch && in.Raft.Void == ""
}

// forces reports whether an operator's forced promotion continues. It doesn't if the primary serves
// again: the operator accepted losing the earlier writes, not those acknowledged from then on.
func (in *Input) forces() bool { return in.Request.Force && !(in.peerFresh() && in.Peer.GateOpen) }

// peerFresh reports whether the other node has responded recently.
func (in *Input) peerFresh() bool { return in.Peer.Age <= in.Timing.Silence && !in.Peer.Refused }

// PeerServes reports whether the other node is a primary that can be followed and copied.
func (in *Input) PeerServes() bool {
	return in.otherIsPrimary() && in.peerFresh() && in.Peer.Role == Primary && in.Peer.Epoch == in.Record.Epoch &&
		in.Record.Timeline != 0 && in.Peer.Timeline == in.Record.Timeline
}

// SharesTimeline reports whether the other node's PostgreSQL runs on this node's timeline, so that the
// longer WAL includes the shorter one.
func (in *Input) SharesTimeline() bool {
	sameHistory := in.Peer.SystemID == in.Local.SystemID && in.Peer.Timeline == in.Local.Timeline
	return in.peerFresh() && in.Peer.Role.Runs() && sameHistory
}

// standbyEligible reports whether the other node's PostgreSQL keeps up, so that commits may begin
// to wait for it.
func (in *Input) standbyEligible() bool {
	l, p := &in.Local, &in.Peer
	return in.peerFresh() && !p.Leaving && in.standbyUnfitForSync() == "" && p.Role == Standby && p.DataComplete &&
		p.Epoch == in.Record.Epoch && p.SystemID == in.Record.SystemID &&
		p.Streaming && p.Timeline == l.Timeline && in.Record.Timeline == l.Timeline && l.Timeline != 0 &&
		l.StandbyStreams && l.StandbyStalled == 0 && l.LagBytes <= joinLagBytes && !l.Granted && !l.StandbyAhead
}

// timelineTaken reports whether this epoch's timeline is not newer than all recorded ones, in which
// case the record would refuse it.
func (in *Input) timelineTaken() bool {
	n := len(in.Record.Forks)
	return n > 0 && in.Local.Timeline <= in.Record.Forks[n-1].Timeline
}
