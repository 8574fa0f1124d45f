package raftwitness

import (
	"net"
	"slices"
	"time"

	"kineshim/internal/record"
	"kineshim/raftwitness/member"

	"github.com/hashicorp/raft"
)

// peers are the voters of the cluster, including this one: those of the record, or of this voter's
// enrollment before it has a record, and the unapplied ones.
func (n *Node) peers() []member.Peer {
	r, _ := n.Record()
	ps := make([]member.Peer, 0, len(r.Members))
	if !r.Initialized() {
		ps = n.cfg.Identity.Voters()
	}
	for _, m := range r.Voters() {
		ps = append(ps, n.peer(m))
	}
	for _, m := range n.unapplied() {
		known := slices.ContainsFunc(ps, func(p member.Peer) bool { return p.ServerID == m.ServerID })
		if !known && !n.replaced(m.ServerID) {
			ps = append(ps, n.peer(m))
		}
	}
	return ps
}

// members are all members of the cluster, including those that were abandoned: those of the record,
// or of this voter's enrollment before it has a record.
func (n *Node) members() []record.Member {
	if r, _ := n.Record(); r.Initialized() {
		return r.Members
	}
	return n.cfg.Identity.Members()
}

// unapplied are the voters in the newest record of the log, from the start of Raft until it has
// applied what the log had then. Raft applies nothing before there is a leader, and there may be
// none unless the voters talk to those that were enrolled recently, because Raft's own
// configuration counts them. This only lets them exchange messages: Raft knows whose vote counts.
// If the entry was never committed, no machine has ever had that identity.
func (n *Node) unapplied() []record.Member {
	r := n.newest.Load()
	if r == nil || n.raft.AppliedIndex() >= n.fsm.replayTo {
		return nil
	}
	return r.Voters()
}

func (n *Node) peer(m record.Member) member.Peer {
	p := member.Peer{Member: m}
	if as := n.addresses(m); len(as) > 0 {
		p.Raft = as[0]
	}
	return p
}

// voterOf returns the voter with the server ID.
func (n *Node) voterOf(serverID string) (member.Peer, bool) {
	return find(n.peers(), func(p member.Peer) bool { return p.ServerID == serverID })
}

// otherVoter returns another voter with the role. While a replacement is in the log but not applied,
// there are two, and the one that votes counts.
func (n *Node) otherVoter(role record.Role) (voter record.Member, ok bool) {
	for _, m := range n.OtherVoters() {
		if m.Role == role && (!ok || n.votes(m.ServerID)) {
			voter, ok = m, true
		}
	}
	return voter, ok
}

// otherServer returns the other data node; false on a witness, and if that node doesn't vote.
func (n *Node) otherServer() (server record.Member, ok bool) {
	if n.cfg.Identity.Role != record.Data {
		return server, false
	}
	return n.otherVoter(record.Data)
}

func (n *Node) peerByName(name string) (member.Peer, bool) {
	return find(n.peers(), func(p member.Peer) bool { return p.Name == name })
}

func find(ps []member.Peer, is func(member.Peer) bool) (member.Peer, bool) {
	i := slices.IndexFunc(ps, is)
	if i < 0 {
		return member.Peer{}, false
	}
	return ps[i], true
}

// others are the server IDs of the other voters.
func (n *Node) others() []raft.ServerID {
	var ids []raft.ServerID
	for _, p := range n.peers() {
		if p.ServerID != n.cfg.Identity.ServerID {
			ids = append(ids, raft.ServerID(p.ServerID))
		}
	}
	return ids
}

// addresses are where the member may be: the address that an operator has put into the record, the
// one in this node's configuration, and the one of this voter's enrollment. A wrong one does no
// harm, because the peer must prove that it is the member.
func (n *Node) addresses(m record.Member) []string {
	configured := ""
	if n.cfg.Address != nil {
		configured = n.cfg.Address(m.Name)
	}
	enrolled, _ := n.cfg.Identity.PeerByName(m.Name)
	var as []string
	for _, a := range []string{m.Address, configured, enrolled.Raft} {
		if a != "" && !slices.Contains(as, a) {
			as = append(as, a)
		}
	}
	return as
}

// address is where to dial the voter with the server ID: the address that has worked last, or else
// the next one.
func (n *Node) address(serverID string) (string, bool) {
	p, ok := n.voterOf(serverID)
	if !ok {
		return "", false
	}
	return n.addressOf(p.Member)
}

func (n *Node) addressOf(m record.Member) (string, bool) {
	as := n.addresses(m)
	if len(as) == 0 {
		return "", false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return as[n.route[m.Name]%len(as)], true
}

// dial connects to an address. If that fails, the member's next address is tried next time.
func (n *Node) dial(address string, timeout time.Duration) (net.Conn, error) {
	if err := (verifier{n}).MayCall(); err != nil {
		return nil, err
	}
	if host, _, err := net.SplitHostPort(address); err == nil {
		n.cfg.Listener.Know(host)
	}
	c, err := n.cfg.Dial(address, timeout)
	if err == nil {
		return c, nil
	}
	for _, m := range slices.Concat(n.members(), n.unapplied()) {
		n.tryNext(m, address)
	}
	r, _ := n.Record()
	for _, m := range r.Members {
		if slices.Contains(n.addresses(m), address) {
			n.noteDisowned(m, address, err)
		}
	}
	return nil, err
}

// astray switches to the voter's next address, because a different voter answers at this one.
func (n *Node) astray(serverID, address string) {
	if p, ok := n.voterOf(serverID); ok {
		n.tryNext(p.Member, address)
	}
}

// tryNext advances to the member's next address. Several attempts may fail at the same time, and
// count once.
func (n *Node) tryNext(m record.Member, address string) {
	as := n.addresses(m)
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(as) > 1 && as[n.route[m.Name]%len(as)] == address {
		n.route[m.Name]++
	}
}

// OtherAddresses returns the Raft addresses at which this node dials the other voters, by name.
func (n *Node) OtherAddresses() map[string]string {
	if n.isRemote() { // it dials none, and the same addresses may belong to others in its network
		return nil
	}

	all := map[string]string{}
	for _, m := range n.OtherVoters() {
		if address, ok := n.addressOf(m); ok {
			all[m.Name] = address
		}
	}
	return all
}

// lastCall returns when the server was last admitted.
func (n *Node) lastCall(server string) time.Time {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.called[server]
}

// Joined reports whether the server has ever taken part: it has exchanged a message with this
// voter, or it votes in Raft's configuration, to which the leader adds it after its first call.
func (n *Node) Joined(server string) bool { return n.registry.Of(server).Log != "" || n.votes(server) }

// OtherVoters returns the voters besides this one.
func (n *Node) OtherVoters() (all []record.Member) {
	for _, p := range n.peers() {
		if p.ServerID != n.cfg.Identity.ServerID {
			all = append(all, p.Member)
		}
	}
	return all
}
