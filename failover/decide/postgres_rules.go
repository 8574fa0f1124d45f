package decide

import "fmt"

// postgresRules decide what to do with the local PostgreSQL.
var postgresRules = []rule{
	{
		// The others continue without this node. Its data stay as they are until it is replaced.
		name: "void",
		when: func(in *Input) bool { return in.Raft.Void != "" },
		do: func(in *Input) Step {
			if in.Local.Role.Runs() {
				return Step{Action: Stop}
			}
			return Step{}
		},
		why: func(in *Input) string { return in.Raft.Void },
	},
	{
		name: "fence",
		when: func(in *Input) bool { return in.Local.Role == Primary && !in.serves() },
		do:   do(Stop),
		why: func(in *Input) string {
			return fmt.Sprintf("PostgreSQL runs read-write, but epoch %d belongs to %s", in.Record.Epoch, in.Record.Primary)
		},
	},
	{
		// The new database was known to be complete before the record named it. Half moved into
		// place, it counts as broken.
		name: "adopt",
		when: func(in *Input) bool {
			hasSuccessor := in.Local.Successor == in.Record.SystemID
			inPlace := in.Local.SystemID == in.Record.SystemID && in.Local.Role != Broken
			return in.isPrimary() && in.Local.Role != Primary && hasSuccessor && !inPlace && !in.Request.Stopping
		},
		do:  do(Adopt),
		why: because("the cluster has moved to the new database that was created here"),
	},
	{
		name: "found",
		when: func(in *Input) bool {
			// A restarted founder doesn't know its cluster either, until it has reached a majority.
			clusterIsNew := !in.Record.Initialized() && in.recordIsConfirmed()
			return clusterIsNew && in.Founder && in.Local.Role == Absent
		},
		do:  do(InitDB),
		why: because("this node initializes the cluster"),
	},
	{
		// It precedes the rebuilds, whose check for lost writes needs answers. If the restart doesn't
		// help, the starts fail, and that leads to a clone.
		name: "restart-unresponsive",
		when: func(in *Input) bool {
			return in.Local.Role == Standby && in.Local.UnresponsiveFor > UnresponsiveLimit && !in.Request.Stopping
		},
		do:  do(Stop),
		why: because("PostgreSQL is in recovery, and doesn't answer queries: restarting it"),
	},
	{
		name: "rebuild-by-clone",
		when: func(in *Input) bool { return in.mayRebuild() && in.cloneNeeded() != "" },
		do:   do(Clone),
		why:  func(in *Input) string { return in.cloneNeeded() },
	},
	{
		name: "rebuild-by-rewind",
		when: func(in *Input) bool { return in.mayRebuild() && in.rewindNeeded() != "" },
		do:   do(Rewind),
		why:  func(in *Input) string { return in.rewindNeeded() },
	},
	{
		name: "start-following",
		when: func(in *Input) bool { return in.Local.Role == Stopped && in.startsFollowing() && !in.Request.Stopping },
		do:   do(StartFollowing),
		why:  because("PostgreSQL accepts no sessions until it has received the end of a transaction"),
	},
	{
		name: "start",
		when: func(in *Input) bool {
			knowsCluster := in.Record.Initialized() || in.Founder
			waits := in.defersStart() || in.toleratesSilence()
			return in.Local.Role == Stopped && knowsCluster && !in.Request.Stopping && !waits
		},
		do:  do(Start),
		why: because("PostgreSQL is not running yet; it always starts as a standby, whatever its role will be"),
	},
	{
		// Its acknowledgments would release commits that it has never received.
		name: RuleBehindStandby,
		when: func(in *Input) bool {
			return in.serves() && in.Local.StandbyAhead && (in.Record.Paired() || in.Local.Proven)
		},
		do:  do(Stop),
		why: because("the standby has more WAL than this primary, which must have lost some"),
	},
	{
		name: "stop-damaged",
		when: func(in *Input) bool {
			return in.serves() && in.keysWrong() && !in.Local.Engine && in.Request.SwitchTo == "" && !in.Request.Migrating
		},
		do:  do(Stop),
		why: because("the keys here are damaged, and a read-write PostgreSQL could spread that to the standby"),
	},
	{
		// A PostgreSQL that is only slow would be just as slow after its crash recovery.
		name: "restart-hung",
		when: func(in *Input) bool {
			return in.serves() && in.Local.HungFor > hungAfter
		},
		do:  do(Stop),
		why: because("PostgreSQL is not writable and no other node has taken over: restarting it"),
	},
	{
		// Whatever its next role is, it can't be promoted as it is.
		name: "restart-for-larger-settings",
		when: func(in *Input) bool {
			return in.Record.Initialized() && in.Local.Role == Standby && in.Local.SettingsTooSmall && !in.Request.Stopping
		},
		do:  do(Stop),
		why: because("the standby can't replay until it restarts with settings as large as its primary's"),
	},
	{
		name: "promote",
		when: func(in *Input) bool {
			mayUseEpoch := !in.needsNewEpoch() && !in.Record.FallbackTooLate() && !in.Local.Disowned
			frozen := in.Local.Role == Standby && in.Local.Frozen
			dataIsFit := in.Local.SystemID == in.Record.SystemID && in.mayPromoteData()
			return in.isPrimary() && in.recordIsConfirmed() && mayUseEpoch && frozen && dataIsFit
		},
		do: do(Promote),
		why: func(in *Input) string {
			return fmt.Sprintf("the record names this node primary of epoch %d", in.Record.Epoch)
		},
	},
	{
		name: "freeze",
		when: func(in *Input) bool {
			takesOver := in.otherIsPrimary() && (in.takeOverBecause() != "" || in.forces())
			promotionIsNext := in.isPrimary() || takesOver
			return in.Local.Role == Standby && !in.Local.Frozen && promotionIsNext
		},
		do:  do(Freeze),
		why: because("replication must stop before a promotion"),
	},
	{
		name: "follow",
		when: func(in *Input) bool {
			detached := in.Local.Frozen || in.Local.UpstreamUnclear
			mayBePromoted := in.Raft.Leader || in.forces()
			return in.otherIsPrimary() && in.Local.Role == Standby && detached && !mayBePromoted && !in.mayHaveOtherWAL()
		},
		do:  do(Follow),
		why: because("the other node is the primary"),
	},
	{
		name: "open-session",
		when: func(in *Input) bool { return in.serves() && !in.Local.Session },
		do:   do(OpenSession),
		why:  because("a primary needs a sentinel session, which detects a crash of PostgreSQL"),
	},
	{
		name: "commit-epoch",
		when: func(in *Input) bool { return in.serves() && in.Local.Session && !in.Local.EpochCommitted },
		do:   do(CommitEpoch),
		why:  because("once the epoch's first commit is durable, so is everything before it"),
	},
	{
		name: "drain",
		when: func(in *Input) bool {
			return in.serves() && in.Request.SwitchTo == in.Other && !in.Request.Drained && in.CanHandOver()
		},
		do:  do(Drain),
		why: because("the other node is to take over, and needs everything that was written here"),
	},
	{
		name: "stop-writes",
		when: func(in *Input) bool { return in.serves() && in.Request.Migrating && !in.Request.WritesStopped },
		do:   do(StopWrites),
		why:  because("the other node is to take over with a new database, which needs the last writes"),
	},
	{
		// PostgreSQL also writes WAL by itself, for vacuums and snapshots of running transactions.
		// Whatever the standby didn't receive would have to be rewound here.
		name: "step-down",
		when: func(in *Input) bool {
			offeredLeadership := in.Raft.Forfeited || !in.Raft.Leader
			return in.serves() && in.drainedForSwitchover() && offeredLeadership
		},
		do:  do(Stop),
		why: because("the other node may take over from now on, so nothing more may be written here"),
	},
	{
		name: "start-engine",
		when: func(in *Input) bool {
			ready := in.Local.Session && in.Local.EpochCommitted
			return in.serves() && ready && !in.Local.Engine && !in.givesUpRole() && !in.Local.Disowned
		},
		do:  do(StartEngine),
		why: because("PostgreSQL is ready in this epoch"),
	},
}

// defersStart reports whether the start of PostgreSQL should wait: this node was the primary until
// a moment ago, and the other one is about to take over. After a crash, PostgreSQL syncs its whole
// data directory when it starts. If the nodes share a disk, as virtual machines may, that would
// delay the promotion that clients are waiting for.
func (in *Input) defersStart() bool {
	local := &in.Local
	peerIsNotServingYet := in.peerFresh() && !in.Peer.GateOpen

	switch {
	case local.DownFor >= deferStartFor:
		return false
	case in.isPrimary() && in.Peer.Epoch > in.Record.Epoch: // Raft has yet to bring that epoch here
		return local.Served && peerIsNotServingYet
	case in.isPrimary():
		return local.Served && in.reliefBecause() != ""
	case in.otherIsPrimary():
		hadPreviousEpoch := local.MarkerEpoch != 0 && local.MarkerEpoch+1 == in.Record.Epoch
		return hadPreviousEpoch && peerIsNotServingYet
	}
	return false
}
