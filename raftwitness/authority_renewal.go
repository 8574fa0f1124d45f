package raftwitness

import (
	"errors"
	"fmt"

	"kineshim/raftwitness/transport"
)

// TellAuthority asks the named voter to trust the cluster's next CA (DER). It returns nil once the
// voter has stored it durably.
func (cr *CertificateRenewer) TellAuthority(name string, authority []byte) error {
	p, ok := cr.voter.peerByName(name)
	if !ok {
		return fmt.Errorf("no voter %q", name)
	}
	r, err := cr.voter.send(p.Member, transport.TrustAuthority{Authority: authority})
	if err == nil && !r.Trusts {
		err = errors.New("its version can't renew the cluster's CA: upgrade it")
	}
	return err
}

// Behind returns the name of a voter that has joined, but was last seen with a certificate from an
// old CA, or not at all since this voter started. It is empty if there is none.
func (cr *CertificateRenewer) Behind() string {
	for _, p := range cr.voter.peers() {
		if p.ServerID != cr.identity.ServerID && cr.behind(p.ServerID) {
			return p.Name
		}
	}
	return ""
}

func (cr *CertificateRenewer) behind(server string) bool {
	c := cr.group.Certificate(server)
	return cr.voter.Joined(server) && (c == nil || !cr.credentials.IsNewest(c))
}

// endRenewal makes a witness reject certificates from the old CA once all voters have new ones.
// Data nodes do that elsewhere, because it also concerns their PostgreSQL.
func (cr *CertificateRenewer) endRenewal() {
	c := cr.credentials
	if cr.hasAuthorityKey || !c.Renewing() || c.Outdated() || cr.Behind() != "" {
		return
	}
	if err := c.TrustNewestOnly(); err != nil {
		cr.log.Warn("can't stop trusting the cluster's old CA; retrying", "error", err)
		return
	}
	cr.log.Info("the cluster's certificate authority is renewed: refusing certificates from the old one")
}

// endOldConnections forces one voter to reconnect if its connections were established with a
// certificate from an old CA. It reports whether there was such a voter.
func (cr *CertificateRenewer) endOldConnections() bool {
	return cr.group.DisconnectUnless(cr.credentials.Trusts)
}
