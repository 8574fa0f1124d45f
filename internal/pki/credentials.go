package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/internal/fsutil"
)

// Credentials are a running member's certificate, and the CAs that it trusts. They are safe for
// concurrent use.
type Credentials struct {
	dir string
	id  ID

	changing sync.Mutex // held while trust or own, and their files, change
	trust    atomic.Pointer[trust]
	own      atomic.Pointer[pair]

	rejections rejections
}

// ErrWrongMember reports a certificate of another member, or one that isn't from a trusted CA.
var ErrWrongMember = errors.New("not this member's certificate")

// Load reads the credentials in dir. It returns ErrNoCertificates if there are none, and
// ErrWrongMember if they belong to another member than id.
func Load(dir string, id ID) (*Credentials, error) {
	trusted, err := loadTrust(dir)
	if err != nil {
		return nil, err
	}
	path := filepath.Join(dir, memberFile)
	b, err := fsutil.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w", path, ErrNoCertificates)
	}
	if err != nil {
		return nil, fmt.Errorf("read certificate: %w", err)
	}
	own, err := decodePair(b)
	if err != nil {
		return nil, fmt.Errorf("read certificate %s: %w", path, err)
	}
	c, err := newCredentials(dir, id, trusted, own)
	if err != nil {
		return nil, fmt.Errorf("%s, checked against %s: %w", path, authorityFile, err)
	}
	return c, nil
}

func newCredentials(dir string, id ID, trusted *trust, own pair) (*Credentials, error) {
	c := &Credentials{dir: dir, id: id}
	c.trust.Store(trusted)
	if err := c.checkOwn(own.cert); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrWrongMember, err)
	}
	c.own.Store(&own)
	return c, nil
}

// checkOwn reports why a certificate can't be this member's.
func (c *Credentials) checkOwn(cert *x509.Certificate) error {
	if got, err := IDOf(cert); err != nil || got != c.id {
		return fmt.Errorf("the certificate belongs to %v, but this is %v", got, c.id)
	}
	_, err := c.trust.Load().issuer(cert)
	return err
}

// ID returns the member that the credentials belong to.
func (c *Credentials) ID() ID { return c.id }

// Validity returns that of the member's certificate.
func (c *Credentials) Validity() Validity { return ValidityOf(c.own.Load().cert) }

// Renew gets a new certificate (DER) for a new key from certify, whose request is as for
// Authority.SignRequest. It stores both, and uses them from the next connection on. Open
// connections stay.
//
// The key is never reused: every peer sees the certificate, so with a copy of an old key, it would
// still prove that its holder is this member.
func (c *Credentials) Renew(certify func(request []byte) (der []byte, err error)) error {
	key, err := NewKey()
	if err != nil {
		return fmt.Errorf("renew the certificate: %w", err)
	}
	request, err := Request(key)
	if err != nil {
		return fmt.Errorf("renew the certificate: %w", err)
	}
	der, err := certify(request)
	if err != nil {
		return err
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return fmt.Errorf("renew the certificate: %w", err)
	}
	return c.replace(&pair{cert, key})
}

// replace stores the next certificate and its key. They are in one file, so they always match.
func (c *Credentials) replace(next *pair) error {
	c.changing.Lock()
	defer c.changing.Unlock()
	now := c.own.Load()
	if err := c.checkOwn(next.cert); err != nil {
		return fmt.Errorf("renew the certificate: %w", err)
	}
	if !next.key.PublicKey.Equal(next.cert.PublicKey) {
		return errors.New("renew the certificate: it is for another key")
	}
	trusted := c.trust.Load()
	issued := ValidityOf(next.cert).issued() // by the signer's clock: a witness's own may be wrong
	switch old := !trusted.newest(next.cert); {
	case c.misdated(issued):
	// A renewal of the CA may wait for months, for a member that is down. No certificate may expire
	// in the meantime.
	case old && !ValidityOf(now.cert).Due(issued):
		return ErrOldAuthority
	case (old || trusted.newest(now.cert)) && !next.cert.NotAfter.After(now.cert.NotAfter):
		return errors.New("renew the certificate: the new one expires no later than the current one")
	}
	b, err := encodePair(next.key, next.cert)
	if err == nil {
		err = fsutil.WriteDurably(filepath.Join(c.dir, memberFile), b, 0o600)
	}
	if err != nil {
		return fmt.Errorf("renew the certificate: %w", err)
	}
	c.own.Store(next)
	return trusted.save(c.dir, next.cert)
}

// verificationTime is the time at which a peer's certificate is verified: now, but never before the
// certificate's NotBefore. A Raspberry Pi without a battery-backed clock starts in the past, and a
// witness that refused certificates until it had the time could not vote after a power cut.
func verificationTime(leaf *x509.Certificate) time.Time {
	if t := time.Now(); !t.Before(leaf.NotBefore) {
		return t
	}
	return leaf.NotBefore
}

func (c *Credentials) certificate() *tls.Certificate {
	own := c.own.Load()
	return &tls.Certificate{Certificate: [][]byte{own.cert.Raw}, PrivateKey: own.key, Leaf: own.cert}
}

// baseConfig is shared by clients and servers: TLS 1.3, and a certificate from this cluster's CA
// whose ID accept allows.
func (c *Credentials) baseConfig(usage x509.ExtKeyUsage, accept func(ID) error) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		// A resumed session would skip VerifyConnection.
		SessionTicketsDisabled: true,
		// VerifyConnection checks the certificate's ID instead of its host names, at every
		// handshake.
		InsecureSkipVerify: true,
		VerifyConnection:   func(s tls.ConnectionState) error { return c.verify(s, usage, accept) },
	}
}

func (c *Credentials) verify(s tls.ConnectionState, usage x509.ExtKeyUsage, accept func(ID) error) error {
	if len(s.PeerCertificates) == 0 {
		return errors.New("no certificate was presented")
	}
	leaf := s.PeerCertificates[0]
	if _, err := leaf.Verify(x509.VerifyOptions{
		Roots: c.trust.Load().pool, KeyUsages: []x509.ExtKeyUsage{usage}, CurrentTime: verificationTime(leaf),
	}); err != nil {
		c.noteIfExpired(leaf, err)
		return c.explainVerifyError(leaf, err, time.Now())
	}
	id, err := IDOf(leaf)
	if err != nil {
		return err
	}
	if id.Cluster != c.id.Cluster {
		return fmt.Errorf("the certificate belongs to cluster %s, but this is cluster %s", id.Cluster, c.id.Cluster)
	}
	return accept(id)
}

// ErrOtherAuthority reports a certificate from another CA of this cluster: the cluster has renewed
// its own since one of the two sides was enrolled.
var ErrOtherAuthority = errors.New("the cluster has renewed its certificate authority since one of the two was " +
	"enrolled")

// explainVerifyError adds what an operator needs to know to an error of certificate verification.
func (c *Credentials) explainVerifyError(leaf *x509.Certificate, err error, now time.Time) error {
	var unknown x509.UnknownAuthorityError
	var invalid x509.CertificateInvalidError
	switch {
	case errors.As(err, &unknown) && c.trust.Load().related(leaf.Issuer.CommonName, c.id.Cluster):
		return fmt.Errorf("the certificate of %q is not from this cluster's CA as this member knows it: %w: %w",
			leaf.Subject.CommonName, ErrOtherAuthority, err)
	case errors.As(err, &unknown):
		return fmt.Errorf("the certificate of %q is not from this cluster's CA: "+
			"it belongs to another cluster or program: %w", leaf.Subject.CommonName, err)
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return fmt.Errorf("the certificate of %q expired on %s; this machine's clock says %s: %w",
			leaf.Subject.CommonName, leaf.NotAfter.UTC().Format(time.DateTime), now.UTC().Format(time.DateTime), err)
	}
	return fmt.Errorf("the certificate of %q: %w", leaf.Subject.CommonName, err)
}

// Server returns the configuration of a server whose clients must present a certificate that accept
// allows. protocols are ALPN's; without any, all are accepted.
func (c *Credentials) Server(accept func(ID) error, protocols ...string) *tls.Config {
	t := c.baseConfig(x509.ExtKeyUsageClientAuth, accept)
	t.ClientAuth, t.NextProtos = tls.RequireAnyClientCert, protocols
	t.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return c.certificate(), nil }
	return t
}

// AnonymousServer returns the configuration of a server for machines that are about to join and
// have no certificate yet. They verify the server by the CA's certificate, which is sent along.
func (c *Credentials) AnonymousServer(protocols ...string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, NextProtos: protocols,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			cert := c.certificate()
			issuer, err := c.trust.Load().issuer(cert.Leaf)
			if err == nil {
				cert.Certificate = append(cert.Certificate, issuer.Raw)
			}
			return cert, err
		},
	}
}

// Client returns the configuration of a client whose server must present a certificate that accept
// allows. The client sends the cluster's name, so that a witness can serve several clusters at one
// port.
func (c *Credentials) Client(accept func(ID) error, protocols ...string) *tls.Config {
	t := c.baseConfig(x509.ExtKeyUsageServerAuth, accept)
	t.ServerName, t.NextProtos = ServerName(c.id.Cluster), protocols
	t.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return c.certificate(), nil }
	return t
}

const serverNameSuffix = ".kineshim.internal"

// ServerName is the name that clients send in the ClientHello (SNI) to select a cluster at a shared
// port.
func ServerName(cluster string) string { return cluster + serverNameSuffix }
