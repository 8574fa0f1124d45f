// Package clientcerts manages the certificates of a node's etcd endpoint, and of the k3s on the
// same machine, in files below the data directory. Only the node's user and root, which k3s runs
// as, can read them.
//
// k3s and its API server read their certificate for each new connection, as etcd's client library
// does, so a renewal needs no restart. Only the CA file is read once; see Trust.
//
// The three files of the client are overwritten in place. RKE2 mounts each of them into the API
// server's pod, which would never see a file that was replaced, and k0s's API server needs an ACL
// on them. A reader that catches a file in the middle of a write fails one TLS handshake, and
// retries. After a crash, the next Renew replaces a pair that doesn't match.
package clientcerts

import (
	"bytes"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/internal/pki"
)

// User is the common name in k3s's certificate, and its user in etcd's access control.
const User = "k3s"

// Dir is the directory of the files.
type Dir string

// In returns the certificate directory below dataDir.
func In(dataDir string) Dir { return Dir(filepath.Join(dataDir, "clients")) }

func (d Dir) file(name string) string { return filepath.Join(string(d), name) }

// CA has the CAs of the endpoint's certificate, which clients need. Accepted are the CAs whose
// clients the endpoint accepts. Cert and Key are k3s's, ServerCert and ServerKey the endpoint's.
func (d Dir) CA() string         { return d.file("ca.crt") }
func (d Dir) Accepted() string   { return d.file("accepted.crt") }
func (d Dir) Cert() string       { return d.file("k3s.crt") }
func (d Dir) Key() string        { return d.file("k3s.key") }
func (d Dir) ServerCert() string { return d.file("server.crt") }
func (d Dir) ServerKey() string  { return d.file("server.key") }

// Validity reads the validity of k3s's certificate.
func (d Dir) Validity() (pki.Validity, error) {
	cert, err := fsutil.ReadFile(d.Cert())
	key, keyErr := fsutil.ReadFile(d.Key())
	var c tls.Certificate
	if err = errors.Join(err, keyErr); err == nil {
		c, err = tls.X509KeyPair(cert, key)
	}
	if err != nil {
		return pki.Validity{}, fmt.Errorf("k3s's certificate: %w", err)
	}
	return pki.ValidityOf(c.Leaf), nil
}

// Renewer creates and renews the files.
type Renewer struct {
	Dir
	Authorities pki.ClientAuthorities
	// Hosts are the names and addresses in the endpoint's certificate.
	Hosts    []string
	Lifetime time.Duration
}

// Renew writes the files that are missing, due for renewal or out of date. During a renewal of the
// CA, clients with older certificates stay accepted.
func (k Renewer) Renew(now time.Time) error {
	accepted, err := k.accepted()
	if err == nil {
		err = fsutil.MkdirAll(string(k.Dir), 0o700)
	}
	if err == nil {
		err = errors.Join(k.renewCA(), fsutil.ReplaceIfChanged(k.Accepted(), accepted, 0o600),
			k.renewServer(now), k.renewClient(now))
	}
	if err != nil {
		return fmt.Errorf("create etcd client certificates: %w", err)
	}
	return nil
}

// accepted returns the CAs whose clients are accepted, as PEM.
func (k Renewer) accepted() ([]byte, error) {
	all := k.Authorities.Clients.PEM()
	if next := k.Authorities.Next; next != nil {
		all = append(all, next.PEM()...)
	}
	if !k.Authorities.RenewalInProgress {
		return all, nil
	}
	before, err := readOptional(k.Accepted())
	for rest := before; err == nil; {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			break
		}
		if one := pem.EncodeToMemory(block); !bytes.Contains(all, one) {
			all = append(all, one...)
		}
	}
	return all, err
}

// renewServer renews the endpoint's certificate if needed.
func (k Renewer) renewServer(now time.Time) error {
	subject := pki.CertificateSubject{Name: "kineshim", Hosts: k.Hosts}
	next, due, err := k.nextPair(k.Authorities.Endpoint, k.ServerCert(), k.ServerKey(), subject, now)
	if !due {
		return err
	}
	return fsutil.ReplacePair(k.ServerKey(), next.Key, k.ServerCert(), next.Cert, 0o600)
}

// renewClient renews k3s's certificate if needed. Its key changes only with the CA.
func (k Renewer) renewClient(now time.Time) error {
	next, due, err := k.nextPair(k.Authorities.Clients, k.Cert(), k.Key(), pki.CertificateSubject{Name: User}, now)
	if !due {
		return err
	}
	return fsutil.Overwrite(0o600, fsutil.Content{Path: k.Key(), Bytes: next.Key},
		fsutil.Content{Path: k.Cert(), Bytes: next.Cert})
}

// nextPair returns the pair that the files should have, and whether they have another one.
func (k Renewer) nextPair(authority *pki.Authority, certFile, keyFile string, h pki.CertificateSubject,
	now time.Time) (next pki.Pair, due bool, err error) {
	cert, certErr := readOptional(certFile)
	key, keyErr := readOptional(keyFile)
	if err := errors.Join(certErr, keyErr); err != nil {
		return next, false, err
	}
	next, err = authority.RenewPair(pki.Pair{Cert: cert, Key: key}, h, k.Lifetime, now)
	return next, err == nil && !(bytes.Equal(cert, next.Cert) && bytes.Equal(key, next.Key)), err
}

// readOptional returns nil for a missing file.
func readOptional(path string) ([]byte, error) {
	b, err := fsutil.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return b, err
}
