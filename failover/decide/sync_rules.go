package decide

// syncRules decide who acknowledges this primary's commits: the standby, or, in solo, kineshim
// itself.
var syncRules = []rule{
	{
		name: "wait-for-standby-no-longer",
		when: func(in *Input) bool { return in.serves() && in.wantSolo() && !in.Local.Solo },
		do:   do(ConnectSolo),
		why:  because("the record says solo, and no standby keeps up: commits continue without one"),
	},
	{
		name: "wait-for-standby",
		when: func(in *Input) bool { return in.serves() && !in.wantSolo() && in.Local.Solo },
		do:   do(DisconnectSolo),
		why:  because("commits wait for the standby"),
	},
	{
		name: "drop-stale-walsender",
		when: func(in *Input) bool { return in.serves() && in.Local.StaleWalsender },
		do:   do(DropStale),
		why:  because("a stale walsender holds the standby's slot"),
	},
	{
		name: "make-slot",
		when: func(in *Input) bool {
			local := &in.Local
			// A lost slot is replaced only once the standby has a new copy. Until then it would retain WAL
			// needlessly.
			lost := local.SlotLost && in.peerFresh() && in.Peer.Role == Standby
			return in.serves() && local.EpochCommitted && local.Engine && (!local.Slot || lost)
		},
		do:  do(EnsureSlot),
		why: because("the standby needs a replication slot"),
	},
	{
		name: "prove-sync",
		when: func(in *Input) bool {
			return in.serves() && in.Record.Solo() && !in.Local.Solo && !in.Local.Proven && in.standbyEligible()
		},
		do:  do(ProveSync),
		why: because("before the record relies on the standby, synchronous commit must be verified"),
	},
}
