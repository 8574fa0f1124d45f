package pki

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"kineshim/internal/fsutil"
)

// The files in a member's certificate directory. A key and its certificate are written in an order
// that leaves a matching pair, or none, after a crash.
const (
	authorityFile    = "ca.crt"
	authorityKeyFile = "ca.key" // on data nodes
	memberFile       = "member.pem"
)

const (
	certificateBlock = "CERTIFICATE"
	keyBlock         = "PRIVATE KEY"
)

// Bundle holds all certificates and keys that a member gets when it is enrolled, as PEM. Everything
// but CA is secret.
type Bundle struct {
	// CA is the CA's certificate. CAKey is its key, for data nodes only.
	CA    string `json:"ca"`
	CAKey string `json:"caKey,omitempty"`
	// Member is the member's key, followed by its certificate.
	Member string `json:"member"`
	// Trusted are all CAs that the cluster trusts while it renews its own; "": CA only.
	Trusted string `json:"trusted,omitempty"`
	// Endpoint is the key and certificate of the etcd endpoint's CA, for data nodes; "": derived from
	// CAKey. See EndpointAuthority.
	Endpoint string `json:"endpoint,omitempty"`
}

// ErrNoCertificates reports a directory without certificates.
var ErrNoCertificates = errors.New("no certificates")

// Save writes the bundle to dir, readable by its owner only.
func (b Bundle) Save(dir string) error {
	if err := fsutil.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("save certificates: %w", err)
	}
	for _, f := range []struct {
		name, content string
		optional      bool // without content, remove what an earlier enrollment left
	}{
		{trustedFile, b.Trusted, true}, {endpointFile, b.Endpoint, true}, {nextFile, "", true},
		{authorityFile, b.CA, false}, {authorityKeyFile, b.CAKey, false}, {memberFile, b.Member, false},
	} {
		path, err := filepath.Join(dir, f.name), error(nil)
		switch {
		case f.content != "":
			err = fsutil.WriteDurably(path, []byte(f.content), 0o600)
		case f.optional:
			if err = fsutil.Remove(path); errors.Is(err, fs.ErrNotExist) {
				err = nil
			}
		}
		if err != nil {
			return fmt.Errorf("save certificates: %w", err)
		}
	}
	return nil
}

// SaveMember writes only the member's own key and certificate, to a directory that has the CAs
// already.
func (b Bundle) SaveMember(dir string) error {
	if err := fsutil.WriteDurably(filepath.Join(dir, memberFile), []byte(b.Member), 0o600); err != nil {
		return fmt.Errorf("save the member's certificate: %w", err)
	}
	return nil
}

// NewBundle creates the bundle of a new member, without the member's key; see WithKey.
// withAuthority includes the CA's key.
func (a *Authority) NewBundle(cert *x509.Certificate, withAuthority bool) (Bundle, error) {
	b := Bundle{CA: string(encodeCertificate(a.cert)), Member: string(encodeCertificate(cert))}
	if withAuthority {
		k, err := EncodeKey(a.key)
		if err != nil {
			return b, err
		}
		b.CAKey = string(k)
	}
	return b, nil
}

// WithKey adds the member's key.
func (b Bundle) WithKey(key *ecdsa.PrivateKey) (Bundle, error) {
	k, err := EncodeKey(key)
	if err != nil {
		return b, err
	}
	b.Member = string(k) + b.Member
	return b, nil
}

// Authority returns the fingerprint of the bundle's CA; see Authority.Fingerprint.
func (b Bundle) Authority() (fingerprint [sha256.Size]byte, err error) {
	ca, err := decodeCertificate([]byte(b.CA))
	if err != nil {
		return fingerprint, fmt.Errorf("the authority's certificate: %w", err)
	}
	return sha256.Sum256(ca.Raw), nil
}

// Check verifies that the bundle is complete and belongs to the member id.
func (b Bundle) Check(id ID) error {
	ca, err := decodeCertificate([]byte(b.CA))
	if err == nil {
		err = checkIntact(ca)
	}
	if err != nil {
		return fmt.Errorf("the authority's certificate: %w", err)
	}
	if b.CAKey != "" {
		if _, err := newAuthority(ca, []byte(b.CAKey)); err != nil {
			return err
		}
	}
	m, err := decodePair([]byte(b.Member))
	if err != nil {
		return fmt.Errorf("the member's certificate: %w", err)
	}
	if got, err := IDOf(m.cert); err != nil || got != id {
		return fmt.Errorf("the member's certificate belongs to %v, not %v", got, id)
	}
	return m.cert.CheckSignatureFrom(ca)
}

// LoadAuthority reads the CA with which a data node signs certificates: of the trusted ones, the
// one that the key in dir belongs to. It returns fs.ErrNotExist if dir has no key, as on a witness.
func LoadAuthority(dir string) (*Authority, error) {
	trusted, err := loadTrust(dir)
	if err != nil {
		return nil, err
	}
	path := filepath.Join(dir, authorityKeyFile)
	b, err := fsutil.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read the key of the cluster's certificate authority: %w", err)
	}
	for _, ca := range trusted.authorities {
		var a *Authority
		if a, err = newAuthority(ca, b); err == nil {
			return a, nil
		}
	}
	return nil, fmt.Errorf("%s: %w", path, err)
}

// nextFile stores the key and certificate of the CA that will replace the current one.
const nextFile = "next.pem"

// LoadNext reads the CA that will replace the current one; nil if there is none.
func LoadNext(dir string) (*Authority, error) {
	b, err := fsutil.ReadFile(filepath.Join(dir, nextFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var a *Authority
	if err == nil {
		a, err = DecodeAuthority(b)
	}
	if err != nil {
		return nil, fmt.Errorf("read the cluster's next certificate authority in %s: %w", filepath.Join(dir, nextFile), err)
	}
	return a, nil
}

// SaveAsNext stores the CA until Install makes it the current one.
func (a *Authority) SaveAsNext(dir string) error { return a.save(filepath.Join(dir, nextFile)) }

// Install makes a data node sign certificates with this CA, which the node must trust already. The
// switch is a single atomic write.
func (a *Authority) Install(dir string) error {
	k, err := EncodeKey(a.key)
	if err == nil {
		err = fsutil.WriteDurably(filepath.Join(dir, authorityKeyFile), k, 0o600)
	}
	if err == nil {
		if err = fsutil.Remove(filepath.Join(dir, nextFile)); errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
	}
	if err != nil {
		return fmt.Errorf("install the cluster's new certificate authority: %w", err)
	}
	return nil
}

// Encode returns the CA's key and certificate as PEM.
func (a *Authority) Encode() ([]byte, error) { return encodePair(a.key, a.cert) }

// DecodeAuthority parses the output of Encode.
func DecodeAuthority(b []byte) (*Authority, error) {
	p, err := decodePair(b)
	if err == nil {
		err = checkIntact(p.cert)
	}
	if err != nil {
		return nil, err
	}
	return &Authority{p.cert, p.key}, nil
}

func (a *Authority) save(path string) error {
	b, err := a.Encode()
	if err == nil {
		err = fsutil.WriteDurably(path, b, 0o600)
	}
	return err
}

func newAuthority(ca *x509.Certificate, keyPEM []byte) (*Authority, error) {
	key, err := DecodeKey(keyPEM)
	if err != nil {
		return nil, fmt.Errorf("the authority's key: %w", err)
	}
	if !key.PublicKey.Equal(ca.PublicKey) {
		return nil, errors.New("the CA's key does not belong to its certificate")
	}
	return &Authority{ca, key}, nil
}

func readCertificate(path string) (*x509.Certificate, error) {
	b, err := fsutil.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w", path, ErrNoCertificates)
	}
	if err != nil {
		return nil, fmt.Errorf("read certificate: %w", err)
	}
	c, err := decodeCertificate(b)
	if err != nil {
		return nil, fmt.Errorf("read certificate %s: %w", path, err)
	}
	return c, nil
}

// pair is a certificate and its key.
type pair struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func encodeCertificate(c *x509.Certificate) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: certificateBlock, Bytes: c.Raw})
}

// EncodeKey returns a private key as PEM.
func EncodeKey(key *ecdsa.PrivateKey) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("encode a key: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: keyBlock, Bytes: der}), nil
}

func encodePair(key *ecdsa.PrivateKey, cert *x509.Certificate) ([]byte, error) {
	k, err := EncodeKey(key)
	return append(k, encodeCertificate(cert)...), err
}

func decodeBlock(b []byte, kind string) (der []byte, rest []byte, err error) {
	block, rest := pem.Decode(b)
	if block == nil || block.Type != kind {
		return nil, nil, fmt.Errorf("no PEM block %q", kind)
	}
	return block.Bytes, rest, nil
}

func decodeCertificate(b []byte) (*x509.Certificate, error) {
	der, rest, err := decodeBlock(b, certificateBlock)
	if err != nil {
		return nil, err
	}
	if len(bytes.TrimSpace(rest)) > 0 {
		return nil, errors.New("more than one certificate")
	}
	return x509.ParseCertificate(der)
}

// DecodeKey parses the output of EncodeKey.
func DecodeKey(b []byte) (*ecdsa.PrivateKey, error) {
	der, _, err := decodeBlock(b, keyBlock)
	if err != nil {
		return nil, err
	}
	k, err := x509.ParsePKCS8PrivateKey(der)
	if err != nil {
		return nil, err
	}
	key, ok := k.(*ecdsa.PrivateKey)
	if !ok {
		return nil, fmt.Errorf("a key of type %T, not ECDSA", k)
	}
	return key, nil
}

func decodePair(b []byte) (pair, error) {
	key, err := DecodeKey(b)
	if err != nil {
		return pair{}, err
	}
	_, rest, _ := decodeBlock(b, keyBlock)
	cert, err := decodeCertificate(rest)
	if err != nil {
		return pair{}, err
	}
	if !key.PublicKey.Equal(cert.PublicKey) {
		return pair{}, errors.New("the key does not belong to the certificate")
	}
	return pair{cert, key}, nil
}

// AuthorityFile returns the path of the CA's certificate in a member's directory.
func AuthorityFile(dir string) string { return filepath.Join(dir, authorityFile) }
