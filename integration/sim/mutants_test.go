package sim

// The packages that mutants patch.
const (
	inActions  = "failover/actions"
	inControl  = "failover/control"
	inCutover  = "failover/pgupgrade/cutover"
	inDatanode = "failover/datanode"
	inDatadir  = "failover/postgres/datadir"
	inDecide   = "failover/decide"
	inGate     = "failover/gate"
	inReport   = "failover/report"
	inState    = "failover/state"
	inVoter    = "raftwitness"
	inElection = "raftwitness/election"
)

// Patches that several mutants need.
var (
	soloUnchecked = inside(inState, "func (s *State) BeginSolo(env *Env) bool {", "return true")
	grantIgnored  = inside(inActions, "nonce string) error {", "return nil")
	neverForfeits = skip(inElection, "l.forfeited = max(l.forfeited, term)")
)

func broken(name, rule string, by killer, patches ...patch) mutant {
	return mutant{name, rule, by, patches}
}

var mutants = []mutant{
	// Who acknowledges commits.
	broken("pairing", "a primary acts as paired from before it proposes that",
		byScenario("the primary doesn't learn that it has paired"), skip(inActions, "n.Gate.Pairing.Store(true)")),
	broken("unknown-is-failure", "an unknown outcome of a proposal is not a failure",
		byScenario("the primary doesn't learn that it has paired"), always(inActions, "outcome != datanode.Unknown")),
	broken("order", "a standby leaves the in-sync set in the record first, and then in PostgreSQL",
		byScenario("the standby stalls while Raft is slow"), soloUnchecked,
		patch{inDecide, "if in.Record.Paired() || in.Pairing {",
			"if MUTANT && in.Local.StandbyStalled > 0 { return true }\n$0"}),
	broken("solo-before-recorded", "kineshim acknowledges commits only after the record says solo",
		byScenario("the standby stalls while Raft is slow"), soloUnchecked,
		inside(inDecide, "func (in *Input) wantSolo() bool {", `if in.soloBecause() != "" { return true }`)),
	broken("lag-is-trouble", "writes that wait for a lagging standby make the primary go solo, not hand over",
		byScenario("one statement writes more than the link carries"),
		never(inState, "p.Session.flushed > p.Session.standbyFlushed+laggingBytes")),
	broken("flag-believed", "the standby's position proves that commits wait for it",
		byScenario("a lagging standby is paired"),
		before(inActions, "if _, err := n.Postgres.ProveSync(ctx)",
			"n.Update(func(s *state.State, _ time.Time) { s.Primary.Session.Proven = true }); return nil")),
	broken("heartbeats-count", "a voter that answers heartbeats but doesn't store the log doesn't count for pairing",
		byScenario("the witness answers heartbeats while"),
		always(inElection, "!namesNoEntry(req) && lastEntry(req) >= end")),

	// Who is promoted.
	broken("insync", "only an in-sync node is promoted",
		byScenario("57"), never(inDecide, "!r.Promotable(in.Self)")),
	broken("whole", "only complete data are started",
		byScenario("the primary returns with an interrupted copy"), never(inState, "!pg.Data.Complete")),
	broken("wrong-timeline", "a node is promoted only on the recorded timeline",
		byScenario("the standby returns with an old image"),
		inside(inDecide, "func (in *Input) notPromotableBecause() string {",
			"in.Local.Timeline, in.Local.LSN = in.Record.Timeline, max(in.Local.LSN, in.Record.SwitchLSN)")),
	broken("freeze-skipped", "a standby stops receiving WAL before it proposes its promotion",
		byScenario("the primary's process dies"),
		before(inActions, "at, err := n.Postgres.Freeze(ctx)", "setUpstream(n, state.Frozen); return nil")),
	broken("restart-unconfirmed", "a restarted node confirms the record with a majority before it serves",
		byScenario("53c only a solo primary"),
		before(inDatanode, "env.Confirmed = n.Gate.Confirmed.Load()",
			"n.Gate.Confirmed.Store(true); n.state.Primary.ServedEpoch = env.Record.Epoch")),

	// Who answers.
	broken("epoch-row-skipped", "the epoch's row is the barrier before the first response",
		byScenario("a backend crashes while commits wait"),
		patch{inActions, "n.Postgres.CommitEpoch(ctx, p.Epoch, n.Self, p.Timeline)",
			"func() error { if MUTANT { return nil }; return $0 }()"}),
	broken("gate-not-checked-after-gathering", "the gate is checked after a response's data have been gathered",
		byScenario("the primary is frozen in the middle of a read"),
		inside(inGate, "func (g *Gate) Wait(ctx context.Context, t Token) error {", "return nil")),
	broken("vip-by-role", "the virtual address follows the gate",
		byScenario("67"), never(inGate, "p.gate.Check(session.token) != nil")),
	broken("later-epoch-ignored", "a gate closes when the other node reports a later epoch",
		byScenario("an overruled primary hears of it only"),
		never(inGate, "g.latest.Load() > t.Epoch"), never(inDecide, "in.Peer.Epoch > r.Epoch")),
	broken("transfer", "a leader that hands over closes its gate first, and loses its lease",
		byScenario("a leader doesn't learn that its offer was taken"), neverForfeits,
		patch{inDecide, `case in.Request.SwitchTo != "":`, "case MUTANT && in.Request.SwitchTo != \"\": return \"\"\n$0"}),

	// Leases and votes.
	broken("forfeit-ignored", "an offer of the leadership forfeits the lease of its term",
		byScenario("a leader doesn't learn that its offer was taken"), neverForfeits),
	broken("silence", "a voter that has just started doesn't vote",
		byScenario("the witness restarts while the standby campaigns"), never(inElection, "v.cfg.Clock() < v.silentUntil")),
	broken("barrier", "a leader has no lease before its barrier",
		byScenario("a new leader is slow to apply"),
		inside(inVoter, "func (n *Node) LeaseLeft() time.Duration {",
			"if n.raft.State() == raft.Leader { return n.lease.Left(n.raft.CurrentTerm()) }")),
	broken("lease-longer-than-promise", "a lease is shorter than the promise that it rests on",
		byScenario("heartbeats are acknowledged late"), before(inElection, "return &Lease{", "promise *= 2")),
	broken("lease-from-receipt", "a lease counts from when the heartbeat was sent",
		byScenario("heartbeats are acknowledged late"),
		before(inElection, "v.lease.Contacted(string(id), req.Term, sent)", "sent = v.cfg.Clock()")),
	broken("departure-term", "proof of death voids only the promises to that life",
		byScenario("the news of a death arrives"), never(inElection, "p.term > term")),
	broken("identity", "a voter that has lost its log doesn't vote",
		byScenario("66"), inside("raftwitness/incarnation", "(b Breach, why string) {", `return "", ""`)),

	// Raft's log and snapshots. The voter's own tests can script what these need.
	broken("snapshot-compared", "entries that are in a follower's snapshot aren't compared",
		killer{pkg: inElection, test: "Snapshot"}, always(inElection, "snapshot == 0")),
	broken("snapshot-installed-again", "a snapshot that ends at or below the applied entry isn't installed",
		killer{pkg: inElection, test: "Snapshot"},
		inside(inElection, "holds(req *raft.InstallSnapshotRequest) bool {", "return false")),
	broken("commit-unconfirmed", "a follower commits no entry that the leader hasn't confirmed",
		killer{pkg: inElection, test: "Snapshot"},
		skip(inElection, "req.LeaderCommitIndex = min(req.LeaderCommitIndex, lastEntry(req))")),
	broken("snapshot-overtaken", "a snapshot that a leader's has overtaken is dropped",
		killer{pkg: inVoter, test: "Overtaken"}, never(inVoter, "s.now.Load() != s.restores")),
	broken("record-goes-back", "the record that a node acts on never goes back, even if Raft does",
		killer{pkg: inVoter, test: "RecordNeverRegresses"}, never(inVoter, "a.Index < old.Index")),
	broken("truncation-forgotten", "a voter that has truncated its log waits until it can store the new entries",
		killer{pkg: "raftwitness/storage", test: "Truncation"}, always("raftwitness/storage", "!l.cut.Load()")),

	// Whose data are destroyed.
	broken("grant-ignored", "a standby destroys its data only with the primary's permission",
		byScenario("the standby loses its data before it learns"), grantIgnored),
	broken("destroys-in-sync", "data are destroyed only while the record excludes the node",
		byScenario("the standby loses its data before it learns"), never(inState, "rec.Promotable(q.Node)")),
	broken("uncommitted-believed", "only a committed record shows that serving alone loses nothing",
		byScenario("73"), before(inControl, "verdict := loner.Verdict()", "known = rec")),

	// Upgrades.
	broken("raise-unasked", "the level is raised only when all members support it",
		byScenario("the level isn't raised"), inside(inVoter, "mayRaise(level uint32) error {", "return nil")),
	broken("raise-ends-rollback", "only a new cluster raises its own level",
		byScenario("an upgraded cluster keeps its level"),
		inside("internal/record", "StartLevel() (level uint32) {", "return NewestLevel")),
	broken("stop-doesnt-wait", "a primary that is stopped waits for a standby that is restarting",
		byScenario("the primary is stopped while the standby restarts"),
		inside(inDecide, "func (in *Input) MayHandOverSoon() bool {", "return false")),
	broken("raise-reaches-older", "a member that is too old for the record never receives it",
		byScenario("an older member gets no entries"), always(inVoter, "p.Level >= required"),
		inside(inVoter, "func (n *Node) requireLevel() {", "return")),
	broken("copied-before-closed", "the last changes are copied to a new database after the gate has closed",
		byScenario("PostgreSQL is upgraded"),
		before(inCutover, "stream, err := m.Peer.Migrate(stopping)",
			"r, _ := m.successor.Finish(ctx); time.Sleep(time.Second); m.successor = finished{m.successor, r}"),
		patch{inCutover, "type upgradeAttempt struct {", "type finished struct { datanode.Copy; r pgupgrade.Result }\n" +
			"func (f finished) Finish(context.Context) (pgupgrade.Result, error) { return f.r, nil }\n$0"}),
	broken("migration-keeps-session", "requests from before the gate closed get no response once the upgrade is proposed",
		byScenario("a solo primary doesn't learn that the upgrade"),
		patch{inCutover, "s.Primary.Epoch == q.Epoch; quiet", "$0 && !MUTANT"}),
	broken("migration-unknown-is-failure", "a primary that may have given up its role answers nobody until it knows",
		byScenario("a solo primary doesn't learn that the upgrade"), always(inCutover, "outcome != datanode.Unknown")),
	broken("copy-removed-early", "a new database is removed only when the cluster can't have moved to it",
		byScenario("the primary dies when it has proposed the upgrade"), always(inCutover, "rec.Epoch != before")),
	broken("copy-begun-unasked", "a copy begins only while the primary answers: the last one may be the cluster's",
		byScenario("an upgrade is started again"), inside(inCutover, "ask(ctx context.Context) error {", "return nil")),
	broken("upgrade-during-clone", "an upgrade waits for the standby's clone",
		byScenario("an upgrade is started during a clone"),
		inside(inCutover, "awaitRebuild(ctx context.Context) error {", "return nil")),
	broken("former-started", "after an upgrade, the former database isn't started in place of the new one",
		byScenario("PostgreSQL is upgraded"),
		inside(inDecide, "func Decide(in *Input) Plan {",
			"if in.isPrimary() { in.Local.SystemID, in.Local.Successor = in.Record.SystemID, 0 }")),
	broken("successor-forgotten", "a node that serves alone returns to the former database only without the new one",
		byScenario("only the standby is left"), always(inDecide, "l.Successor != r.SystemID")),
	broken("replaced-node-migrates", "the cluster doesn't move to the database of a node that has been replaced",
		byScenario("the standby is replaced in the middle"),
		inside("internal/record", "func (r *Record) migrate(c Command) string {",
			"m, _ := r.Member(c.Node); c.ServerID = m.ServerID")),
	broken("former-destroyed", "the old data stay until their replacement is complete",
		killer{pkg: inDatadir, test: "LeavesTheOldData|KeepsOldData|WithoutThePeer|WithoutPeer"},
		before(inDatadir, `if err := b.clone(ctx, job)`, "os.RemoveAll(b.cfg.DataDir)")),
	broken("copy-of-another-timeline", "a copy continues only if the primary has kept its replication slot",
		killer{pkg: "failover/pgupgrade", test: "Slot|Kill"},
		never("failover/pgupgrade", "err == nil && !works")),

	// Restarts and damaged data.
	broken("standby-ahead-ignored", "a restarted primary yields to a standby that has more WAL",
		byScenario("a primary with shortened WAL yields"),
		inside(inDecide, "func (in *Input) standbyIsAhead() bool {", "return false")),
	broken("restart-trusted", "a restarted node waits for the other one's WAL position",
		byScenario("a standby with shortened WAL waits"), never(inState, "!pg.Watermark.Reached(in.LSN)")),
	broken("outdated-position-trusted", "a position from before the restart doesn't verify a node's WAL",
		byScenario("a primary with shortened WAL waits for a hung"), never(inState, "!p.lsnAt.After(postgresSince)")),
	broken("tail-unchecked", "after an unverified promotion, the other node saves its writes before it is rebuilt",
		byScenario("a late standby saves"), inside(inDecide, "func (in *Input) mayHoldLostWrites() bool {", "return false")),
	broken("unreadable-tail-deleted", "a node that can't list such writes keeps its data directory",
		byScenario("a late standby that doesn't start"),
		inside(inDecide, "func (in *Input) mayHoldLostWrites() bool {", "if in.Local.StartFailed { return false }")),
	broken("setup-failure-ignored", "a restarted primary that can't load its table yields to the standby",
		byScenario("a restarted primary that can't load"),
		never(inDecide, "max(l.SetupFailingFor, l.CheckFailingFor) > writesFailingAfter")),
	broken("promoted-unchecked", "no PostgreSQL is promoted before its table is checked",
		byScenario("a restarted primary has lost a page"),
		inside(inDecide, "func (in *Input) checked() bool {", "return true")),
	broken("extents-not-compared", "a restarted primary compares the end of its table with the standby's",
		byScenario("a restarted primary has lost its last row"),
		inside(inState, "replayed record.LSN) bool {", "return false")),
	broken("epoch-kept", "a node that has taken over and can't serve yields",
		byScenario("a standby takes over and can't serve"),
		inside(inDecide, "func (in *Input) mustDisown() bool {", "return false")),
	broken("fallback-with-less", "the fallback for a disowned epoch has the WAL with which that began",
		byScenario("a standby takes over from a primary with less WAL"),
		inside("internal/record", "func (r *Record) FallbackNeeds() LSN {", "return 0;")),
	broken("damage-copied", "a damaged primary isn't copied over other data",
		byScenario("a damaged primary isn't copied"), always(inDecide, "in.Peer.Disk.Damage <= scope.Applications")),
	broken("source-unscrubbed", "a primary passes a scrub before its copy repairs the other one",
		byScenario("intact keys aren't replaced"), always(inState, "!source.passedAt.IsZero()")),
	broken("good-copy-rewound", "the only good copy of an application's data is set aside",
		byScenario("an application's only good copy"), inside(inState, "MayOutdoPeer() bool {", "return false")),
	broken("solo-before-repair", "damage outside our databases costs the failover only during the clone",
		byScenario("a standby without space for its repair"), always(inDecide, "!in.Peer.DelaysRepair")),
	broken("standby-ahead-acknowledges", "a primary stops if its standby has more WAL",
		byScenario("a running primary falls behind"), never(inState, "sender.FlushLSN > obs.FlushLSN")),
	broken("timeline-not-skipped", "the fallback skips the timelines of provisional epochs",
		byScenario("a restarted primary is cut off before it serves"),
		inside("internal/record", "func (r *Record) TimelinesToSkip() uint32 {", "return 0")),
	broken("provisional-serves", "the primary of a provisional epoch serves only after its timeline is recorded",
		byScenario("a restarted primary is cut off before it serves"),
		patch{inDecide, "case r.Provisional():", "case MUTANT && r.Provisional() && !in.Raft.Leads(): return \"\"\n$0"}),

	// Whether armed is true.
	broken("standby-keeps-leadership", "a standby that may not take over lets the primary lead, through the witness",
		byScenario("a standby that may not take over"), never(inDecide, "in.Raft.LeadsFor > witnessRemembers")),
	broken("one-way-link-locks-out", "a leading standby acts on the primary's messages if its own requests fail",
		byScenario("a standby that can't reach the primary"), never(inState, "p.PushedAt.Sub(t) > maxInTransit")),
	broken("rehearsal-ignored", "a cluster isn't armed while the standby's takeover would fail",
		byScenario("the standby can't reach the witness"),
		inside(inReport, "(problems []*pb.TakeoverProblem) {", "return nil")),
	broken("stalled-writes-ignored", "a primary whose writes stall hands over",
		byScenario("the primary's writes stall"), never(inState, "waited >= writesStalledAfter")),
	broken("dead-vip-ignored", "a primary whose virtual address is unreachable hands over",
		byScenario("the primary's virtual address"), never(inDecide, "l.VIPsDown > p.VIPsDown")),
	broken("unwritable-witness-trusted", "the record stops relying on a witness that can't write",
		byScenario("the witness's disk becomes read-only"),
		patch{inDecide, "case in.Raft.WitnessUnwritable:", "case in.Raft.WitnessUnwritable && !MUTANT:"}),
	broken("slow-votes", "election timeouts adapt to the disk",
		byScenario("all disks take 500 ms"),
		skip(inVoter, "n.store.VoteIn, n.store.AfterWrite = n.voter.VoteIn, n.voter.AdaptTimeout")),
}
