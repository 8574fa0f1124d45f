package raftwitness

import (
	"errors"
	"fmt"

	"kineshim/raftwitness/transport"
)

// TellAuthority has the named voter trust the cluster's next certificate authority, DER. It returns
// nil when the voter does, durably.
func (n *Node) TellAuthority(name string, authority []byte) error {
	p, ok := n.peerByName(name)
	if !ok {
		return fmt.Errorf("no voter %q", name)
	}
	r, err := n.send(p.Member, transport.TrustAuthority{Authority: authority})
	if err == nil && !r.Trusts {
		err = errors.New("its version can't renew the cluster's certificate authority: upgrade it")
	}
	return err
}

// Joined reports whether the server has ever taken part: it has exchanged a message with this
// voter, or it votes in Raft's configuration, to which the leader adds it after its first call.
func (n *Node) Joined(server string) bool { return n.registry.Of(server).Log != "" || n.votes(server) }

// Behind is the name of a voter that has joined, but was last seen with a certificate from an old
// authority, or not at all since this voter started. It is empty if there is none.
func (n *Node) Behind() string {
	for _, p := range n.peers() {
		if p.ServerID != n.cfg.Identity.ServerID && n.behind(p.ServerID) {
			return p.Name
		}
	}
	return ""
}

func (n *Node) behind(server string) bool {
	c := n.group.Certificate(server)
	return n.Joined(server) && (c == nil || !n.cfg.Credentials.IsNewest(c))
}

// endRenewal has a witness refuse certificates from the old authority once all voters have new
// ones. Data nodes do that elsewhere, because it also concerns their PostgreSQL.
func (n *Node) endRenewal() {
	c := n.cfg.Credentials
	if n.cfg.Certify != nil || !c.Renewing() || c.Outdated() || n.Behind() != "" {
		return
	}
	if err := c.TrustNewestOnly(); err != nil {
		n.cfg.Log.Warn("can't stop trusting the cluster's old certificate authority; retrying", "error", err)
		return
	}
	n.cfg.Log.Info("the cluster's certificate authority is renewed: refusing certificates from the old one")
}

// endOldConnections has another voter that connected with a certificate from an old authority, or
// was called then, connect anew. It reports whether there was one.
func (n *Node) endOldConnections() bool {
	return n.group.DisconnectUnless(n.cfg.Credentials.Trusts)
}
