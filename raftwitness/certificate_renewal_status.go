package raftwitness

import (
	"fmt"
	"time"

	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/raftwitness/incarnation"
)

// certificateProblems returns, by name, the voters that this one can't connect to because of an
// expired certificate or a wrong clock, with the cause and its remedy.
func (cr *CertificateRenewer) certificateProblems() map[string]string {
	out := map[string]string{}
	if cr.credentials == nil {
		return out
	}
	for _, p := range cr.voter.peers() {
		r, ok := cr.credentials.Rejection(p.ServerID)
		if !ok {
			continue
		}
		if why := cr.explainRejection(p.Member, r); why != "" {
			out[p.Name] = why
		}
	}
	return out
}

// explainRejection returns "" if the rejection is out of date.
func (cr *CertificateRenewer) explainRejection(m record.Member, r pki.Rejection) string {
	date := func(t time.Time) string { return t.UTC().Format(time.DateTime) }
	now, own, self := time.Now(), cr.credentials.Validity(), cr.identity
	refusesUs := r.Expired == pki.Validity{}
	shown := cr.group.Certificate(m.ServerID)
	switch {
	case refusesUs && self.Role == record.Witness && now.After(own.NotAfter):
		return fmt.Sprintf("it refuses this witness's certificate, which expired on %s: run shimctl witness replace "+
			"on the primary's machine", date(own.NotAfter))
	case refusesUs && cr.credentials.Renewing(): // it may not trust the new CA yet
		return ""
	case refusesUs:
		return fmt.Sprintf("it refuses the certificate of %s, which is valid until %s: "+
			"check the clocks of both machines", self.Name, date(own.NotAfter))
	case shown != nil && shown.NotBefore.Before(shown.NotAfter) && now.Before(shown.NotAfter):
		return "" // it has a valid one by now, and anyone can present an old one
	case r.Expired.NotBefore.After(r.Expired.NotAfter):
		return "its certificate was issued under a wrong clock: correct its clock and upgrade kineshim there"
	}
	why := fmt.Sprintf("its certificate expired on %s, and the clock of %s says %s",
		date(r.Expired.NotAfter), self.Name, date(now))
	if m.Role == record.Data { // renews its own at every start
		return why + ": check the clocks of both machines"
	}
	return why + ". If that clock is right, " + incarnation.Wiped.Remedy(m)
}

// Certificates returns the validity of each voter's newest known certificate, by name. It is empty
// without TLS.
func (n *Node) Certificates() map[string]pki.Validity {
	out := map[string]pki.Validity{}
	if n.cfg.Credentials == nil {
		return out
	}
	for _, p := range n.peers() {
		if c := n.group.Certificate(p.ServerID); c != nil {
			out[p.Name] = pki.ValidityOf(c)
		}
	}
	out[n.cfg.Identity.Name] = n.cfg.Credentials.Validity()
	return out
}
