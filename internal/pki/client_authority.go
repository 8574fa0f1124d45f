package pki

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"net"
	"path/filepath"
	"slices"
	"time"

	"kineshim/internal/fsutil"
)

// Clients returns the certificate authority of the cluster's etcd clients, and of the endpoint that
// they use. It is separate from the members' CA, so that a client's certificate is never accepted
// by Raft, the peer port, replication or the control API, and an operator's or a member's never
// gives access to the data, even if a check were forgotten.
//
// The key is derived from the key of the members' CA. So both data nodes have it, also in clusters
// that were created before it existed; it is never sent or stored, and doesn't reveal the key that
// it is derived from. The certificate is identical, byte for byte, on both nodes at any time.
func (a *Authority) Clients() (*Authority, error) {
	fail := func(err error) (*Authority, error) {
		return nil, fmt.Errorf("create the client CA: %w", err)
	}
	secret, err := a.key.Bytes()
	if err != nil {
		return fail(err)
	}
	name := a.cert.Subject.CommonName + ", etcd clients"
	key, err := deriveKey(secret, name)
	if err != nil {
		return fail(err)
	}
	template := authorityTemplate(name, a.cert.NotAfter)
	template.SerialNumber = big.NewInt(1)
	id := sha256.Sum256([]byte(name))
	template.SubjectKeyId = id[:20] // the default depends on the Go version
	// No randomness: a deterministic signature (RFC 6979).
	der, err := x509.CreateCertificate(nil, template, template, key.Public(), key)
	if err != nil {
		return fail(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return fail(err)
	}
	return &Authority{cert, key}, nil
}

// deriveKey derives the private key with that name. One number in 2^32 isn't a valid P-256 key; the
// next one is used then.
func deriveKey(secret []byte, name string) (*ecdsa.PrivateKey, error) {
	for n := 0; ; n++ {
		number, err := hkdf.Key(sha256.New, secret, nil, fmt.Sprintf("%s %d", name, n), sha256.Size)
		if err != nil {
			return nil, err
		}
		if key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), number); err == nil {
			return key, nil
		}
	}
}

// ClientAuthorities are the CAs that a data node needs for its etcd endpoint.
type ClientAuthorities struct {
	// Clients signs clients' certificates, and Endpoint the endpoint's own.
	Clients, Endpoint *Authority
	// Next will replace Clients; nil if no renewal is in progress.
	Next *Authority
	// RenewalInProgress means that clients may still have certificates from the CA before Clients.
	RenewalInProgress bool
}

// LoadClientAuthorities derives them from the files in a data node's certificate directory.
func LoadClientAuthorities(dir string) (c ClientAuthorities, err error) {
	present, err := LoadAuthority(dir)
	if err == nil {
		c.Clients, err = present.Clients()
	}
	if err == nil {
		c.Endpoint, err = EndpointAuthority(dir, present)
	}
	if err != nil {
		return c, err
	}
	next, err := LoadNext(dir)
	if err == nil && next != nil {
		c.Next, err = next.Clients()
	}
	if err != nil {
		return c, err
	}
	trusted, err := loadTrust(dir)
	c.RenewalInProgress = err == nil && len(trusted.authorities) > 1
	return c, err
}

// CertificateSubject describes a certificate for an etcd client or server.
type CertificateSubject struct {
	// Name is the common name. For a client it is the user in etcd's access control.
	Name string
	// Hosts are a server's names and addresses. Without any, the certificate is for a client.
	Hosts []string
}

func (h CertificateSubject) template(lifetime time.Duration, now time.Time) *x509.Certificate {
	c := &x509.Certificate{
		Subject: pkix.Name{CommonName: h.Name}, NotBefore: now.Add(-min(backdated, lifetime)),
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	for _, host := range h.Hosts {
		c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
		if ip := net.ParseIP(host); ip != nil {
			c.IPAddresses = append(c.IPAddresses, ip)
		} else {
			c.DNSNames = append(c.DNSNames, host)
		}
	}
	return c
}

// endpointFile stores the CA of the etcd endpoint once the cluster's CA has been renewed.
const endpointFile = "endpoint.pem"

// EndpointAuthority returns the CA that signs the etcd endpoint's certificate. That is the client CA,
// or an earlier one until the clients have restarted, because k3s reads its CA file only at startup.
// Which clients the endpoint accepts always follows the current CA.
func EndpointAuthority(dir string, present *Authority) (*Authority, error) {
	b, err := fsutil.ReadFile(filepath.Join(dir, endpointFile))
	if errors.Is(err, fs.ErrNotExist) {
		return present.Clients()
	}
	var a *Authority
	if err == nil {
		a, err = DecodeAuthority(b)
	}
	if err != nil {
		return nil, fmt.Errorf("read the CA of the etcd endpoint in %s: %w", filepath.Join(dir, endpointFile), err)
	}
	return a, nil
}

// Renewed reports whether the cluster has ever renewed its CA.
func Renewed(dir string) (bool, error) {
	_, err := fsutil.ReadFile(filepath.Join(dir, endpointFile))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// KeepEndpointAuthority stores the endpoint's CA. Call it before the current CA, from which it is
// derived, is replaced.
func KeepEndpointAuthority(dir string, present *Authority) error {
	a, err := EndpointAuthority(dir, present)
	if err != nil {
		return err
	}
	return a.SaveAsEndpoint(dir)
}

// SaveAsEndpoint makes this the CA that signs the etcd endpoint's certificate.
func (a *Authority) SaveAsEndpoint(dir string) error {
	if err := a.save(filepath.Join(dir, endpointFile)); err != nil {
		return fmt.Errorf("store the CA of the etcd endpoint: %w", err)
	}
	return nil
}

// CheckAuthorities returns an error unless the PEM text consists of intact CA certificates.
func CheckAuthorities(text []byte) error {
	all, err := decodeCertificates(text)
	if err != nil {
		return err
	}
	return checkIntact(all...)
}

// RenewPair returns the pair unchanged while it is valid for the subject, and otherwise with a new
// certificate. An existing key is kept, so that a program that reads both files during a
// replacement gets a matching pair. Only a pair from an earlier CA gets a new key, because the old
// one may have been copied.
func (a *Authority) RenewPair(p Pair, h CertificateSubject, lifetime time.Duration, now time.Time) (Pair, error) {
	wanted := h.template(lifetime, now)
	key, err := DecodeKey(p.Key)
	if err == nil {
		c, certErr := decodeCertificate(p.Cert)
		switch {
		case certErr != nil || !key.PublicKey.Equal(c.PublicKey): // an interrupted replacement
		case a.stillGood(c, wanted, now):
			return p, nil
		case c.CheckSignatureFrom(a.cert) != nil:
			key, err = NewKey()
		}
	} else {
		key, err = NewKey()
	}
	if err != nil {
		return p, err
	}
	c, err := a.issue(wanted, key.Public(), lifetime, now)
	if err != nil {
		return p, err
	}
	k, err := EncodeKey(key)
	return Pair{Cert: encodeCertificate(c), Key: k}, err
}

// stillGood reports whether the certificate is as wanted and not due for renewal. A NotBefore in
// the future means that it was issued while the clock was fast.
func (a *Authority) stillGood(c, wanted *x509.Certificate, now time.Time) bool {
	return c.CheckSignatureFrom(a.cert) == nil && !c.NotBefore.After(now) && !ValidityOf(c).Due(now) &&
		c.Subject.CommonName == wanted.Subject.CommonName && slices.Equal(c.DNSNames, wanted.DNSNames) &&
		slices.EqualFunc(c.IPAddresses, wanted.IPAddresses, net.IP.Equal)
}
