package raftwitness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"kineshim/internal/pki"
	"kineshim/internal/process/loglimit"
	"kineshim/internal/record"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/transport"
)

const (
	// checkCertificate is how often a voter checks whether its certificate is due for renewal.
	// Renewal is due when a third of its lifetime remains.
	checkCertificate = time.Minute
	// checkShort is how often it checks a certificate that is valid for less than shortLife.
	checkShort = time.Second
	shortLife  = time.Hour
	// askClockEvery is how often a witness asks the data nodes for the time, even if its own clock
	// says that nothing is due. That clock may be years behind.
	askClockEvery = time.Hour
	// renewalLine is the rate limiter's key for failed renewals.
	renewalLine = "renewal"
)

// CertificateCheckPause is how long the holder of a certificate may wait before it checks again
// whether the certificate is due for renewal.
func CertificateCheckPause(v pki.Validity) time.Duration {
	if time.Until(v.NotAfter) < shortLife {
		return checkShort
	}
	return checkCertificate
}

// CertificateRenewer renews a voter's certificate, and takes part in a renewal of the cluster's CA.
type CertificateRenewer struct {
	voter    renewingVoter
	identity member.Identity
	// credentials is nil without TLS.
	credentials *pki.Credentials
	// hasAuthorityKey is true on a data node, which issues its own certificates.
	hasAuthorityKey bool
	group           *transport.Group
	log             *slog.Logger
	// checkNow triggers an immediate check by renewCertificates.
	checkNow chan struct{}
}

// renewingVoter is what a CertificateRenewer needs of its Node.
type renewingVoter interface {
	Joined(server string) bool
	Void() *incarnation.Void
	peers() []member.Peer
	peerByName(name string) (member.Peer, bool)
	send(record.Member, transport.Message) (transport.Reply, error)
	sendBy(transport.Route, record.Member, transport.Message) (transport.Reply, error)
}

func newCertificateRenewer(n *Node) *CertificateRenewer {
	return &CertificateRenewer{
		voter: n, identity: n.cfg.Identity, credentials: n.cfg.Credentials, hasAuthorityKey: n.cfg.Certify != nil,
		group: n.group, log: n.cfg.Log, checkNow: make(chan struct{}, 1),
	}
}

// Renewer returns the part of this voter that renews certificates.
func (n *Node) Renewer() *CertificateRenewer { return n.renewer }

// renewCertificates keeps this voter's certificate valid until ctx is done. Data nodes have the key
// of the CA and renew their own; a witness asks either of them. This voter presents each new
// certificate to the others, because an open connection keeps the one that it was established with.
func (cr *CertificateRenewer) renewCertificates(ctx context.Context) {
	if cr.credentials == nil {
		return
	}
	said, shown := loglimit.New(loglimit.Once), map[string]pki.Validity{}
	first := cr.credentials.Validity()
	// The first check waits, so that it doesn't compete with the election after a power cut.
	askClock := time.Now().Add(checkCertificate)
	for ctx.Err() == nil {
		cr.exchangeCertificates(shown, first)
		if !cr.hasAuthorityKey && (cr.due(time.Now()) || time.Now().After(askClock)) && cr.voter.Void() == nil {
			askClock = time.Now().Add(askClockEvery)
			err := cr.renew()
			switch {
			case errors.Is(err, errNotDue):
			case err == nil:
				cr.log.Info("this voter's certificate was renewed", "ends", cr.credentials.Validity().NotAfter)
				said.Forget(renewalLine)
				cr.exchangeCertificates(shown, first)
			case errors.Is(err, pki.ErrOldAuthority): // the data nodes wait until all voters know the new CA
			case said.Allow(time.Now(), renewalLine, err.Error()).Due: // it may last for months
				cr.log.Warn("can't renew this voter's certificate yet; retrying",
					"ends", cr.credentials.Validity().NotAfter, "error", err)
			}
		}
		cr.endRenewal()
		pause := cr.lookAgain()
		if cr.endOldConnections() {
			pause = checkShort
		}
		select {
		case <-ctx.Done():
		case <-cr.checkNow:
		case <-time.After(pause):
		}
	}
}

func (cr *CertificateRenewer) due(now time.Time) bool {
	c := cr.credentials
	return c.Due(now) || c.Outdated()
}

func (cr *CertificateRenewer) lookAgain() time.Duration {
	if cr.credentials.Renewing() {
		return checkShort
	}
	return CertificateCheckPause(cr.credentials.Validity())
}

// CheckCertificates triggers an immediate check of whether to renew this voter's certificate or
// present it to the others.
func (cr *CertificateRenewer) CheckCertificates() {
	select {
	case cr.checkNow <- struct{}{}:
	default: // a check is already pending
	}
}

// exchangeCertificates calls the voters that haven't seen this voter's current certificate. During
// a renewal of the CA it also calls those that seem behind, because a late call can hide a voter's
// new certificate. shown is the last certificate sent to each, and first is the one that this voter
// started with.
func (cr *CertificateRenewer) exchangeCertificates(shown map[string]pki.Validity, first pki.Validity) {
	now, renewing := cr.credentials.Validity(), cr.credentials.Renewing()
	for _, p := range cr.voter.peers() {
		if p.ServerID == cr.identity.ServerID {
			continue
		}
		if cmp.Or(shown[p.ServerID], first) == now && !(renewing && cr.behind(p.ServerID)) {
			continue
		}
		if _, err := cr.voter.send(p.Member, transport.Introduce{}); err == nil { // else the next check retries
			shown[p.ServerID] = now
		}
	}
}

// errNotDue reports that the certificate needs no renewal by a data node's clock.
var errNotDue = errors.New("the certificate is not due for renewal")

// renew asks each data node in turn for a new certificate, if one is due by that node's clock.
func (cr *CertificateRenewer) renew() error {
	var errs []error
	for _, p := range cr.voter.peers() {
		if p.Role != record.Data {
			continue
		}
		if !cr.due(cr.clockOf(p.Member)) {
			continue
		}
		err := cr.credentials.Renew(func(request []byte) ([]byte, error) {
			r, err := cr.voter.sendBy(transport.PreferLink, p.Member, transport.RenewCertificate{Request: request})
			return r.Certificate, err
		})
		if err == nil {
			return nil
		}
		errs = append(errs, fmt.Errorf("ask %s: %w", p.Name, err))
	}
	return cmp.Or(errors.Join(errs...), errNotDue)
}

// clockOf returns the member's time, or this voter's own if the member doesn't report it.
func (cr *CertificateRenewer) clockOf(m record.Member) time.Time {
	r, err := cr.voter.sendBy(transport.PreferLink, m, transport.Ask{})
	if err != nil || r.Clock.IsZero() {
		return time.Now()
	}
	return r.Clock
}
