package raftwitness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"kineshim/internal/pki"
	"kineshim/internal/process/loglimit"
	"kineshim/internal/record"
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

// renewCertificates keeps this voter's certificate valid until ctx is done. Data nodes have the key
// of the CA and renew their own; a witness asks either of them. This voter presents each new
// certificate to the others, because an open connection keeps the one that it was established with.
func (n *Node) renewCertificates(ctx context.Context) {
	if n.cfg.Credentials == nil {
		return
	}
	said, shown := loglimit.New(loglimit.Once), map[string]pki.Validity{}
	first := n.cfg.Credentials.Validity()
	// The first check waits, so that it doesn't compete with the election after a power cut.
	askClock := time.Now().Add(checkCertificate)
	for ctx.Err() == nil {
		n.exchangeCertificates(shown, first)
		if n.cfg.Certify == nil && (n.due(time.Now()) || time.Now().After(askClock)) && n.registry.Void() == nil {
			askClock = time.Now().Add(askClockEvery)
			err := n.renew()
			switch {
			case errors.Is(err, errNotDue):
			case err == nil:
				n.cfg.Log.Info("this voter's certificate was renewed", "ends", n.cfg.Credentials.Validity().NotAfter)
				said.Forget(renewalLine)
				n.exchangeCertificates(shown, first)
			case errors.Is(err, pki.ErrOldAuthority): // the data nodes wait until all voters know the new CA
			case said.Allow(time.Now(), renewalLine, err.Error()).Due: // it may last for months
				n.cfg.Log.Warn("can't renew this voter's certificate yet; retrying",
					"ends", n.cfg.Credentials.Validity().NotAfter, "error", err)
			}
		}
		n.endRenewal()
		pause := n.lookAgain()
		if n.endOldConnections() {
			pause = checkShort
		}
		select {
		case <-ctx.Done():
		case <-n.certificates:
		case <-time.After(pause):
		}
	}
}

func (n *Node) due(now time.Time) bool {
	c := n.cfg.Credentials
	return c.Due(now) || c.Outdated()
}

func (n *Node) lookAgain() time.Duration {
	if n.cfg.Credentials.Renewing() {
		return checkShort
	}
	return CertificateCheckPause(n.cfg.Credentials.Validity())
}

// CheckCertificates triggers an immediate check of whether to renew this voter's certificate or
// present it to the others.
func (n *Node) CheckCertificates() {
	select {
	case n.certificates <- struct{}{}:
	default: // a check is already pending
	}
}

// exchangeCertificates calls the voters that haven't seen this voter's current certificate. During
// a renewal of the CA it also calls those that seem behind, because a late call can hide a voter's
// new certificate. shown is the last certificate sent to each, and first is the one that this voter
// started with.
func (n *Node) exchangeCertificates(shown map[string]pki.Validity, first pki.Validity) {
	now, renewing := n.cfg.Credentials.Validity(), n.cfg.Credentials.Renewing()
	for _, p := range n.peers() {
		if p.ServerID == n.cfg.Identity.ServerID {
			continue
		}
		if cmp.Or(shown[p.ServerID], first) == now && !(renewing && n.behind(p.ServerID)) {
			continue
		}
		if _, err := n.send(p.Member, transport.Introduce{}); err == nil { // else the next check retries
			shown[p.ServerID] = now
		}
	}
}

// errNotDue reports that the certificate needs no renewal by a data node's clock.
var errNotDue = errors.New("the certificate is not due for renewal")

// renew asks each data node in turn for a new certificate, if one is due by that node's clock.
func (n *Node) renew() error {
	var errs []error
	for _, p := range n.peers() {
		if p.Role != record.Data {
			continue
		}
		if !n.due(n.clockOf(p.Member)) {
			continue
		}
		err := n.cfg.Credentials.Renew(func(request []byte) ([]byte, error) {
			r, err := n.sendBy(transport.PreferLink, p.Member, transport.RenewCertificate{Request: request})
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
func (n *Node) clockOf(m record.Member) time.Time {
	r, err := n.sendBy(transport.PreferLink, m, transport.Ask{})
	if err != nil || r.Clock.IsZero() {
		return time.Now()
	}
	return r.Clock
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
