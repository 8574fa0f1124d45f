package raftwitness

import (
	"errors"
	"fmt"
	"time"

	"kineshim/internal/netio/hostcache"
	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/internal/version"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/transport"
)

// verifier is the transport.Verifier of a Node. It refuses servers that the record excludes, voters
// that have lost their state (see package incarnation) or have another history, and versions that are
// too old.
type verifier struct{ *Node }

const (
	// askTimeout limits a request to identify the voter at an address. A live voter answers within a
	// millisecond.
	askTimeout = 500 * time.Millisecond
	// refusalLogInterval is how often the same refusal is logged as an error.
	refusalLogInterval = time.Hour
	// maxVersion limits the version in a hello, whose size is limited too.
	maxVersion = 64
)

// lineage is that of the record that this voter has applied, or of its enrollment.
func (n *Node) lineage() member.Lineage {
	r, _ := n.Record()
	if !r.Initialized() {
		return n.cfg.Identity.Lineage()
	}
	return member.Lineage{
		Generation: r.Generation, GenerationID: r.GenerationID, Incarnation: r.Incarnation, Epoch: r.Epoch,
	}
}

func (n *Node) claim() incarnation.Claim { return verifier{n}.Claim("") }

// program is what this voter runs.
func (n *Node) program() record.Program {
	c := incarnation.Claim{Version: version.Version[:min(len(version.Version), maxVersion)], Level: record.NewestLevel}
	if n.cfg.Older != nil {
		n.cfg.Older.Claims(&c)
	}
	return record.Program{Version: c.Version, Level: c.UnderstoodLevel()}
}

// Claim is part of transport.Verifier.
func (n verifier) Claim(rival string) incarnation.Claim {
	c := incarnation.Claim{
		Lineage: n.lineage(), Version: version.Version[:min(len(version.Version), maxVersion)], Level: record.NewestLevel,
		Term: n.raft.CurrentTerm(),
	}
	own, void := n.registry.Own()
	c.Log, c.Run, c.Nonce, c.Void = own.Log, own.Run, own.Nonce, void
	c.Index = n.raft.LastIndex() // after own.Index, so that it is not below
	if n.statementKey != nil {
		own.Term = c.Term
		s := incarnation.Statement{Known: own, Rival: rival}.Sealed(n.cfg.Identity.ServerID, n.statementKey)
		c.Statement = &s
	}

	r, index := n.Record()
	c.Witnesses, c.History = n.witnessRuns.known(), r.Mark(index)
	c.Yields = c.Witnesses != nil && n.yields()
	for _, m := range n.histories.splitFrom() {
		c.SplitFrom = append(c.SplitFrom, m.ServerID)
	}

	if n.cfg.Older != nil {
		c = c.Brief()
		n.cfg.Older.Claims(&c)
	}
	return c
}

// MayCall is part of transport.Verifier.
func (n verifier) MayCall() error {
	if !n.ready.Load() {
		return transport.ErrStarting
	}
	if v := n.registry.Void(); v != nil {
		return fmt.Errorf("%w: %s", incarnation.ErrVoid, v.Why)
	}
	return nil
}

// Admit is part of transport.Verifier.
func (n verifier) Admit(c transport.Call) error {
	_, isVoter := n.voterOf(c.From)
	_, renews := c.Message.(transport.RenewCertificate)
	switch {
	case n.replaced(c.From): // its certificate is still valid, but its messages are ignored
		return n.refuseNonVoter(c.From)
	case !isVoter && renews:
		return fmt.Errorf("%q is not a voter of this cluster, as far as this voter knows: its certificate is not renewed",
			c.From)
	}
	switch m := c.Message.(type) {
	case transport.Ask:
		return nil
	case transport.AskAlarms:
		n.callers.askedFrom(c.From, hostcache.IPOf(c.Source))
		return nil
	case transport.GiveUp:
		n.actOnGiveUp(c, m)
		return nil
	}
	if err := n.MayCall(); err != nil {
		return err
	}
	if !isVoter && !c.Claim.Supersedes(n.lineage()) { // a later record may have voters that this one lacks
		return n.refuseNonVoter(c.From)
	}
	if err := transport.SameCluster(c, n.cfg.Identity); err != nil {
		return err
	}
	if _, ok := c.Message.(transport.Departed); ok { // from a deathwatch, which has no log to verify
		return nil
	}
	n.compareBeforeAdopting(c)
	// A version that is too old needs its certificate to rejoin later.
	if err := n.verify(c.From, c.Claim); err != nil || renews {
		return err
	}
	if err := n.histories.compare(c.From, c.Claim); err != nil {
		return err
	}
	if err := n.checkVersion(c.From, c.Claim); err != nil {
		return err
	}
	n.callers.admittedFrom(c.From, hostcache.IPOf(c.Source))
	n.mu.Lock()
	n.called[c.From] = time.Now()
	n.mu.Unlock()
	return nil
}

// isGivenUp reports whether to trust a notice that this voter was abandoned. It must come from a
// data node: only data nodes continue alone, and a stolen witness key must not be able to disable
// both. Within this voter's own generation, it must name this voter, because it may be meant for an
// earlier voter at this address. In another generation, this voter is the abandoned one, regardless
// of its name there.
func (n verifier) isGivenUp(c transport.Call) bool {
	mine := n.lineage()
	return c.Role == pki.Data && c.Claim.Supersedes(mine) &&
		(c.To == n.cfg.Identity.ServerID || c.Claim.GenerationID != mine.GenerationID)
}

// verify refuses a server that has lost its state, or is a copy. It takes in the claim of any other.
func (n verifier) verify(server string, claim incarnation.Claim) error {
	m, known := n.memberOf(server), n.registry.Of(server)
	if err := n.judge(m, known, claim); err != nil {
		return err
	}
	if why := n.duplicate(m, claim); why != "" {
		return n.refuse(m, claim, incarnation.Duplicated, why)
	}

	if m.Role == record.Witness && known.IsNew(claim) {
		if err := n.witnessRuns.share(server, claim); err != nil {
			return err
		}
	}

	b, why, err := n.registry.Accept(server, claim)
	if b != "" {
		return n.refuse(m, claim, b, why)
	}
	if err == nil && !n.keepsOwnWitness(server, claim) {
		n.witnessRuns.adopt(server, claim)
	}
	return err
}

// memberOf returns the voter with the server ID. One that only a newer record has is named by that ID.
func (n *Node) memberOf(server string) record.Member {
	if p, isVoter := n.voterOf(server); isVoter {
		return p.Member
	}
	return record.Member{Name: server, ServerID: server}
}

// judge refuses a claim that contradicts what is known.
func (n verifier) judge(m record.Member, known incarnation.Known, claim incarnation.Claim) error {
	breach, why := known.Judge(claim)
	if breach == "" {
		return nil
	}
	return n.refuse(m, claim, breach, why)
}

// duplicate detects a copy of a running voter. When a known voter has started a new run, this voter asks
// who answers over its link or at its address. If that is the known run, the new one is the copy. If
// there is no response, the new one is accepted, and any other run that responds there later is refused.
func (n verifier) duplicate(m record.Member, claim incarnation.Claim) string {
	known := n.registry.Of(m.ServerID)
	if known.Log == "" || claim.Log == "" || claim.Run <= known.Run {
		return ""
	}
	address, ok := n.address(m.ServerID)
	if !ok {
		return ""
	}

	ask := transport.Ask{Rival: claim.Nonce}
	r, err := n.askOverLink(n.duplicateTimeout(m), m.ServerID, ask)
	if err != nil && !m.Remote() { // the new run of a remote witness has just answered at its address
		r, err = n.askDirectly(askTimeout, address, m.ServerID, ask)
	}

	isKnownRun := err == nil && r.Server == m.ServerID && r.Claim.RunID() == known.RunID()
	if !isKnownRun {
		return ""
	}
	n.registry.KeepStatement(m.ServerID, r.Claim.Statement)
	return fmt.Sprintf("the voter at %s is alive, in run %d on its log: "+
		"the other process, in run %d, has a copy of its directory", address, known.Run, claim.Run)
}

// duplicateTimeout limits the question over the link to the member.
func (n *Node) duplicateTimeout(m record.Member) time.Duration {
	switch {
	case m.Remote(): // a round trip of 300 ms, and lost packets
		return sendTimeout
	case n.isRemote(): // the caller waits for the reply
		return pingTimeout
	}
	return transport.OnSiteLinkTimeout // a direct attempt follows
}

// excluded reports whether a server that was admitted with the claim would be refused now.
func (n *Node) excluded(server string, claim incarnation.Claim) bool {
	breach, _ := n.registry.Of(server).Judge(claim)
	return breach != "" || n.histories.isSplitFrom(server)
}

// dropRun stops relying on the process that has voted as the server so far.
func (n *Node) dropRun(server string) {
	n.group.Disconnect(server)
	n.lease.Revoke(server)
}

// Answered is part of transport.Verifier.
func (n verifier) Answered(server string, r transport.Reply) error {
	if r.Breach != "" {
		if b, why := n.verdict(r); b != "" {
			n.setVoid(b, why, r.Server)
		}
		return nil
	}

	if r.Claim.Void { // it answers only notices, and must not displace its original
		return nil
	}
	if err := n.verify(server, r.Claim); err != nil {
		n.dismissIfBreached(server, r.Claim, err)
		return err
	}
	if _, votes := n.voterOf(server); !votes { // it is only told that it was abandoned
		return nil
	}

	if err := n.histories.compare(server, r.Claim); err != nil {
		return err
	}
	return n.checkVersion(server, r.Claim)
}

// refuseNonVoter returns why the server isn't a voter.
func (n *Node) refuseNonVoter(server string) error {
	r, _ := n.Record()
	if x, void := r.ReplacementOf(server); void {
		return &incarnation.Refusal{Breach: incarnation.Superseded,
			Why: fmt.Sprintf("%s was re-enrolled on %s, as %s: the copy %s is void",
				x.Name, time.UnixMilli(x.AtUnixMilli).UTC().Format(time.DateTime), x.By, server)}
	}
	for _, m := range r.Members {
		if m.ServerID == server && m.Lost {
			return &incarnation.Refusal{Breach: incarnation.Superseded, Why: lostBecause(r)}
		}
	}
	return fmt.Errorf("%q is not a voter of this cluster", server)
}

// replaced reports whether the record excludes the server. About a server that it doesn't know, it
// proves nothing: that server's record may be newer.
func (n *Node) replaced(server string) bool {
	var r *incarnation.Refusal
	return errors.As(n.refuseNonVoter(server), &r)
}

// lostBecause returns the reason that is sent to abandoned members.
func lostBecause(r *record.Record) string {
	return fmt.Sprintf("an operator has abandoned this voter: %s continued alone, as %s, from epoch %d or before",
		r.Primary, r.GenerationID, r.Epoch)
}

// refuse returns the error for a server that is refused permanently, and logs it at a limited rate.
func (n verifier) refuse(m record.Member, claim incarnation.Claim, b incarnation.Breach, why string) error {
	server := m.ServerID
	r := &incarnation.Refusal{Breach: b, Why: b.Explain(server, why, m)}
	if err := n.spare(m, claim, r.Why); err != nil {
		n.noteRefusal(server, err.Error())
		return err
	}

	if n.cfg.Identity.Role == record.Witness { // data nodes need no proof, and their replies are already long
		r.Proof = n.registry.StatementOf(server)
	}
	n.mu.Lock()
	last, said := n.complained[server+string(b)]
	loud := !said || time.Since(last) > refusalLogInterval
	if loud {
		n.complained[server+string(b)] = time.Now()
	}
	n.refusals[server] = refused{why: r.Why, at: time.Now()}
	n.mu.Unlock()
	if loud {
		n.cfg.Log.Error("refusing a voter permanently", "server", server, "breach", string(b), "why", why, "do", b.Remedy(m))
	}
	return r
}

// Refused is part of transport.Verifier. What is known about the server takes precedence over the
// reason that it gives: a wiped voter may not know this one, nor that it was wiped.
func (n verifier) Refused(server string, r transport.Reply) {
	if err := n.judge(n.memberOf(server), n.registry.Of(server), r.Claim); err != nil {
		n.dismissIfBreached(server, r.Claim, err)
		return
	}

	// A voter of the other side of a split refuses every call, so this is the only way to learn from it.
	if n.histories.differs(server, r.Claim) && !r.Claim.Void && n.verify(server, r.Claim) == nil {
		_ = n.histories.compare(server, r.Claim) // the connection has failed already
		return
	}

	why := r.Error
	if b, _ := n.verdict(r); b == "" && r.Breach != "" {
		why = fmt.Sprintf("%s refuses this node, but doesn't prove its reason. "+
			"If it is wrong, or may have been stolen, replace it. Its reason: %s", server, r.Error)
	}
	n.noteRefusal(server, why)
}

// noteRefusal stores for the status why this voter and the server are apart.
func (n *Node) noteRefusal(server, why string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.refusals[server] = refused{why: why, at: time.Now()}
}

// verdict returns why the reply to a hello voids this voter; "" if it doesn't. A data node needs no
// proof, because it could continue without this voter anyway. A replaced voter is ignored.
func (n verifier) verdict(r transport.Reply) (b incarnation.Breach, why string) {
	switch {
	case r.Breach == "" || r.Server == "" || n.replaced(r.Server):
		return "", ""
	case r.Role != pki.Data:
		return n.ownVerdict(r.Proof)
	case r.Breach == incarnation.Superseded && n.lineage().Supersedes(r.Claim.Lineage):
		return "", ""
	}
	return r.Breach, r.Error
}

// ownVerdict checks this voter against its own statement, as presented by a witness.
func (n verifier) ownVerdict(s *incarnation.Statement) (b incarnation.Breach, why string) {
	server := n.cfg.Identity.ServerID
	if s == nil || n.statementKey == nil || !s.IsBy(server, n.statementKey) {
		return "", ""
	}
	c := n.claim()
	if b, why = s.Judge(c); b == "" && s.Rival == c.Nonce && s.Nonce != c.Nonce {
		b, why = incarnation.Duplicated,
			fmt.Sprintf("run %d on its log was still alive when run %d began: this is a copy of its directory", s.Run, c.Run)
	}
	if b == "" {
		return "", ""
	}
	return b, b.Explain(server, why, n.cfg.Identity.Self().Member)
}

// setVoid excludes this voter from the cluster, in this run and all later ones.
func (n *Node) setVoid(b incarnation.Breach, why, by string) {
	n.voided.Store(true) // first, so that the lease doesn't last while the disk is written
	changed, err := n.registry.SetVoid(incarnation.Void{Breach: string(b), Why: why, By: by, At: time.Now().UTC()})
	if !changed {
		return
	}
	n.cfg.Log.Error("this voter is void: it no longer votes",
		"breach", string(b), "why", why, "by", by, "stored", err == nil, "error", err)
	n.wake()
	n.group.Isolate()
}

// Void returns why this voter is void; nil if it isn't.
func (n *Node) Void() *incarnation.Void { return n.registry.Void() }
