// Package tlsfiles serves TLS with certificates from files, and reloads them when they change,
// without a restart. If the new files can't be used, it keeps the old certificate and logs the
// problem once.
package tlsfiles

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"syscall"
	"time"

	"kineshim/internal/fsutil"
)

// Files are the paths of PEM files.
type Files struct {
	// Cert is the server's certificate, followed by intermediate ones. Key is its private key.
	Cert, Key string
	// CA holds the CAs that verify clients' certificates; "": clients need no certificate.
	CA string
	// Protocols are the application protocols (ALPN), in order of preference.
	Protocols []string
}

// Source provides the last valid content of the files. It is safe for concurrent use.
type Source struct {
	files Files
	log   *slog.Logger

	mu sync.Mutex // guards the rest
	// seen is the state of the files when they were last read, valid or not.
	seen [3]fs.FileInfo
	// served and leaf are nil until the files have been valid.
	served *tls.Config
	leaf   *x509.Certificate
}

// sameFile reports whether a file is unchanged. A rename changes the inode; a write changes the
// modification time or, within the clock's resolution, usually the size; a change of permissions,
// after which a file may have become readable, changes only the inode's change time.
func sameFile(a, b fs.FileInfo) bool {
	if a == nil || b == nil {
		return a == nil && b == nil
	}
	return os.SameFile(a, b) && a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size() && changeTime(a) == changeTime(b)
}

// changeTime is the inode's change time (ctime).
func changeTime(f fs.FileInfo) syscall.Timespec {
	if s, ok := f.Sys().(*syscall.Stat_t); ok {
		return s.Ctim
	}
	return syscall.Timespec{}
}

// Open reads the files. The error names each file that is missing or invalid.
func Open(files Files, log *slog.Logger) (*Source, error) {
	s, err := Await(files, log)
	if err != nil {
		return nil, err
	}
	return s, nil
}

// Await is like Open, but also returns a Source with the error. Its handshakes fail until the files
// can be used.
func Await(files Files, log *slog.Logger) (*Source, error) {
	s := &Source{files: files, log: log}
	s.seen, _ = files.stat() // if that times out, they are read again later
	if err := s.load(); err != nil {
		return s, err
	}
	for _, w := range s.warnings(time.Now()) {
		log.Warn("TLS certificate problem", "problem", w)
	}
	return s, nil
}

// ServerConfig returns the configuration of a server. Each connection uses the files' current
// content.
func (s *Source) ServerConfig() *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return s.current(), nil },
	}
}

// Leaf returns the certificate that is served now; nil if there is none yet.
func (s *Source) Leaf() *x509.Certificate {
	s.current()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leaf
}

// current returns the configuration to serve now. It costs a stat of each file, which is cheap
// compared with a handshake.
func (s *Source) current() *tls.Config {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, known := s.files.stat()
	if !known || sameFile(now[0], s.seen[0]) && sameFile(now[1], s.seen[1]) && sameFile(now[2], s.seen[2]) {
		return s.served
	}
	s.seen = now // taken before reading the files, so that a concurrent write causes another reload
	if err := s.load(); err != nil && s.served == nil {
		s.log.Warn("the TLS certificate still can't be used", "error", err)
		return nil
	} else if err != nil {
		// Often the key that belongs to a new certificate is about to be written. Otherwise this
		// isn't logged again until a file changes.
		s.log.Warn("the changed TLS certificate can't be used: still serving the old one", "error", err)
		return s.served
	}
	s.log.Info("reloaded the TLS certificate",
		"cert", s.files.Cert, "subject", s.leaf.Subject.String(), "not_after", s.leaf.NotAfter)
	for _, w := range s.warnings(time.Now()) {
		s.log.Warn("TLS certificate problem", "problem", w)
	}
	return s.served
}

// stat returns the state of Cert, Key and CA; nil for a file that is missing or not configured.
// known is false if their file system doesn't respond.
func (f Files) stat() (all [3]fs.FileInfo, known bool) {
	for i, path := range [3]string{f.Cert, f.Key, f.CA} {
		info, err := fsutil.Within(fsutil.PollTimeout, "stat", path, os.Stat)
		if errors.Is(err, fsutil.ErrStalled) {
			return all, false
		}
		all[i] = info
	}
	return all, true
}

// suites are the cipher suites of TLS 1.2 that HTTP/2 allows (RFC 9113, appendix A), all with
// forward secrecy. TLS 1.3 needs no selection.
var suites = []uint16{
	tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
	tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
	tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
}

// load reads the files and serves their content if all are valid. The caller holds mu, or s isn't
// shared yet.
func (s *Source) load() error {
	cert, err := fsutil.ReadKeyPair(s.files.Cert, s.files.Key)
	var ca *x509.CertPool
	if s.files.CA != "" {
		var caErr error
		ca, caErr = readCA(s.files.CA)
		err = errors.Join(err, caErr)
	}
	if err != nil {
		return err
	}
	next := &tls.Config{
		MinVersion: tls.VersionTLS12, CipherSuites: suites, Certificates: []tls.Certificate{cert},
		SessionTicketsDisabled: true, // a resumed session would skip the check against the current CAs
	}
	next.NextProtos = s.files.Protocols
	if ca != nil {
		next.ClientAuth, next.ClientCAs = tls.RequireAndVerifyClientCert, ca
	}
	s.served, s.leaf = next, cert.Leaf
	return nil
}

func readCA(path string) (*x509.CertPool, error) {
	pem, err := fsutil.ReadExternal(path)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("%s: holds no certificate in PEM", path)
	}
	return pool, nil
}

// expiryWarning is how long before its expiry a certificate is warned about.
const expiryWarning = 7 * 24 * time.Hour

// warnings returns problems of valid files. An expired certificate doesn't stop a node, because the
// node must still vote and take over; a new certificate is loaded as soon as it exists.
func (s *Source) warnings(now time.Time) []string {
	var all []string
	switch l := s.leaf; {
	case now.After(l.NotAfter):
		all = append(all, fmt.Sprintf("%s expired on %s: clients refuse it", s.files.Cert, l.NotAfter.Format(time.RFC3339)))
	case now.Before(l.NotBefore):
		all = append(all, fmt.Sprintf("%s is not valid before %s: clients refuse it until then",
			s.files.Cert, l.NotBefore.Format(time.RFC3339)))
	case now.Add(expiryWarning).After(l.NotAfter):
		all = append(all, fmt.Sprintf("%s expires on %s", s.files.Cert, l.NotAfter.Format(time.RFC3339)))
	}
	if len(s.leaf.DNSNames) == 0 && len(s.leaf.IPAddresses) == 0 {
		all = append(all, fmt.Sprintf("%s names no host or address (subjectAltName): clients refuse it", s.files.Cert))
	}
	if info := s.seen[1]; info != nil && info.Mode().Perm()&0o007 != 0 {
		all = append(all, fmt.Sprintf("%s can be read by every user on this machine (%v): chmod o= %s",
			s.files.Key, info.Mode().Perm(), s.files.Key))
	}
	return all
}

// Warnings returns the problems that an operator should know about although the files are valid, a
// sentence each.
func (s *Source) Warnings() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leaf == nil {
		return nil
	}
	return s.warnings(time.Now())
}
