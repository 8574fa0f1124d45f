package pki

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"kineshim/internal/fsutil"
)

// trustedFile stores all trusted CAs while there is more than one.
const trustedFile = "ca-more.crt"

// ErrOldAuthority reports a new certificate that is from an old CA although the cluster has a newer
// one. The member that signed it will switch soon.
var ErrOldAuthority = errors.New("renew the certificate: it is not yet from the cluster's new CA")

// trust is the set of CAs that a member trusts. While the cluster's CA is renewed (see
// Authority.Successor), all members trust the old and the new one, until every member has a
// certificate from the new one.
type trust struct {
	authorities []*x509.Certificate // oldest first: each new one expires later
	pool        *x509.CertPool
}

func newTrust(authorities ...*x509.Certificate) *trust {
	t := &trust{pool: x509.NewCertPool()}
	for _, ca := range authorities {
		if !slices.ContainsFunc(t.authorities, ca.Equal) {
			t.authorities = append(t.authorities, ca)
			t.pool.AddCert(ca)
		}
	}
	slices.SortFunc(t.authorities, older)
	return t
}

// older orders CAs by their expiry, which is later for each new one. Two that were created on two
// nodes at the same time are ordered by their content, so that all members agree on the newest.
func older(a, b *x509.Certificate) int {
	return cmp.Or(a.NotAfter.Compare(b.NotAfter), bytes.Compare(a.Raw, b.Raw))
}

func loadTrust(dir string) (*trust, error) {
	ca, err := readCertificate(filepath.Join(dir, authorityFile))
	if err != nil {
		return nil, err
	}
	if err := checkIntact(ca); err != nil {
		return nil, fmt.Errorf("read certificate %s: %w", filepath.Join(dir, authorityFile), err)
	}
	path := filepath.Join(dir, trustedFile)
	b, err := fsutil.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return newTrust(ca), nil
	}
	var more []*x509.Certificate
	if err == nil {
		more, err = decodeCertificates(b)
	}
	if err = cmp.Or(err, checkIntact(more...)); err != nil {
		return nil, fmt.Errorf("read certificates %s: %w", path, err)
	}
	return newTrust(append(more, ca)...), nil
}

// checkIntact uses each CA's own signature as a checksum. TLS doesn't verify it.
func checkIntact(authorities ...*x509.Certificate) error {
	for _, ca := range authorities {
		if err := ca.CheckSignatureFrom(ca); err != nil {
			return fmt.Errorf("the CA's own signature is invalid: %w", err)
		}
	}
	return nil
}

// save writes the files of a member whose certificate is own. If it is interrupted, the two files
// together still contain every trusted CA.
func (t *trust) save(dir string, own *x509.Certificate) error {
	issuer, err := t.issuer(own)
	path := filepath.Join(dir, trustedFile)
	if err == nil && len(t.authorities) > 1 {
		err = fsutil.WriteDurably(path, t.pem(), 0o600)
	}
	if err == nil {
		err = fsutil.WriteDurably(filepath.Join(dir, authorityFile), encodeCertificate(issuer), 0o600)
	}
	if err == nil && len(t.authorities) == 1 {
		if err = fsutil.Remove(path); errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
	}
	if err != nil {
		return fmt.Errorf("save the trusted CAs: %w", err)
	}
	return nil
}

func (t *trust) pem() []byte {
	var b []byte
	for _, ca := range t.authorities {
		b = append(b, encodeCertificate(ca)...)
	}
	return b
}

// issuer returns the trusted CA that signed the certificate.
func (t *trust) issuer(cert *x509.Certificate) (*x509.Certificate, error) {
	err := errors.New("no CA is trusted")
	for _, ca := range t.authorities {
		if err = cert.CheckSignatureFrom(ca); err == nil {
			return ca, nil
		}
	}
	return nil, err
}

// related reports whether the name is that of a CA which the cluster has had before or after the
// trusted ones. It proves nothing.
func (t *trust) related(name, cluster string) bool {
	return strings.HasPrefix(name, authorityName(cluster)) &&
		!slices.ContainsFunc(t.authorities, func(ca *x509.Certificate) bool { return ca.Subject.CommonName == name })
}

// newest reports whether the newest CA signed the certificate.
func (t *trust) newest(cert *x509.Certificate) bool {
	return cert.CheckSignatureFrom(t.authorities[len(t.authorities)-1]) == nil
}

// Trust adds a CA (its certificate, DER) to the trusted ones, and stores it.
func (c *Credentials) Trust(der []byte) error {
	ca, err := x509.ParseCertificate(der)
	if err != nil {
		return fmt.Errorf("trust CA: %w", err)
	}
	c.changing.Lock()
	defer c.changing.Unlock()
	now := c.trust.Load()
	if slices.ContainsFunc(now.authorities, ca.Equal) {
		return nil
	}
	switch newest := now.authorities[len(now.authorities)-1]; {
	case !ca.IsCA || !strings.HasPrefix(ca.Subject.CommonName, authorityName(c.id.Cluster)) ||
		ca.CheckSignatureFrom(ca) != nil:
		return errors.New("trust CA: it does not belong to this cluster")
	case older(ca, newest) < 0:
		return errors.New("trust CA: a newer one is already trusted")
	}
	next := newTrust(append(slices.Clone(now.authorities), ca)...)
	if err := next.save(c.dir, c.own.Load().cert); err != nil {
		return err
	}
	c.trust.Store(next)
	return nil
}

// Outdated reports whether a newer CA is trusted than the one that signed the member's certificate.
func (c *Credentials) Outdated() bool { return !c.trust.Load().newest(c.own.Load().cert) }

// Renewing reports whether the member trusts more than one CA.
func (c *Credentials) Renewing() bool { return len(c.trust.Load().authorities) > 1 }

// IsNewest reports whether the newest CA signed the certificate.
func (c *Credentials) IsNewest(cert *x509.Certificate) bool { return c.trust.Load().newest(cert) }

// Trusts reports whether a CA that is trusted now signed the certificate. A peer is only verified
// when it connects, and may have been trusted then.
func (c *Credentials) Trusts(cert *x509.Certificate) bool {
	_, err := c.trust.Load().issuer(cert)
	return err == nil
}

// TrustNewestOnly ends a renewal: from the next connection on, certificates from older CAs are
// refused. Open connections stay; see Trusts.
func (c *Credentials) TrustNewestOnly() error {
	c.changing.Lock()
	defer c.changing.Unlock()
	own, now := c.own.Load().cert, c.trust.Load()
	if !now.newest(own) {
		return errors.New("finish CA renewal: this member's own certificate is from the old one")
	}
	next := newTrust(now.authorities[len(now.authorities)-1])
	if err := next.save(c.dir, own); err != nil {
		return err
	}
	c.trust.Store(next)
	return nil
}

// AddAuthorities adds to a new member's bundle the CAs that it needs during and after a renewal.
// present is the one that this node signs with, which may be older than the bundle's.
func (c *Credentials) AddAuthorities(b *Bundle, present *Authority) error {
	if c.Renewing() {
		b.Trusted = string(c.Trusted())
	}
	if b.CAKey == "" {
		return nil
	}
	renewed, err := Renewed(c.dir)
	if err != nil || !renewed && b.CA == string(present.PEM()) { // the member derives the same one
		return err
	}
	endpoint, err := EndpointAuthority(c.dir, present)
	if err != nil {
		return err
	}
	encoded, err := endpoint.Encode()
	b.Endpoint = string(encoded)
	return err
}

// Trusted returns all trusted CAs as PEM.
func (c *Credentials) Trusted() []byte { return c.trust.Load().pem() }

// decodeCertificates parses one or more certificates.
func decodeCertificates(b []byte) ([]*x509.Certificate, error) {
	var all []*x509.Certificate
	for len(bytes.TrimSpace(b)) > 0 || len(all) == 0 {
		der, rest, err := decodeBlock(b, certificateBlock)
		if err != nil {
			return nil, err
		}
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, err
		}
		all, b = append(all, c), rest
	}
	return all, nil
}
