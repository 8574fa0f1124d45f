package statuspage

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"log/slog"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/fsutil"
	"kineshim/internal/pki/tlsfiles"
)

// selfSignedLifetime is long because the certificate is never renewed. Browsers warn about it
// anyway, and would warn again about each new one.
const selfSignedLifetime = 10 * 365 * 24 * time.Hour

// SelfSignedFile returns the path of the certificate that TLS generates in dir.
func SelfSignedFile(dir string) string { return filepath.Join(dir, "page.crt") }

// TLS returns the configured certificate or a self-signed one, which is generated in dir if it is
// missing.
func TLS(cfg config.Page, dir string, log *slog.Logger) (*tls.Config, error) {
	files := tlsfiles.Files{Cert: cfg.CertFile, Key: cfg.KeyFile}
	if files.Cert == "" {
		files = tlsfiles.Files{Cert: SelfSignedFile(dir), Key: filepath.Join(dir, "page.key")}
		if err := ensureCertificate(files, time.Now()); err != nil {
			return nil, fmt.Errorf("generate the status page's certificate: %w", err)
		}
	}
	s, err := tlsfiles.Open(files, log)
	if err != nil {
		return nil, fmt.Errorf("the status page's certificate: %w", err)
	}
	return s.ServerConfig(), nil
}

// ensureCertificate generates the files unless they exist and match.
func ensureCertificate(files tlsfiles.Files, now time.Time) error {
	if _, err := tls.LoadX509KeyPair(files.Cert, files.Key); err == nil {
		return nil
	}
	host, err := os.Hostname()
	if err != nil {
		return err
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return err
	}
	template := &x509.Certificate{
		SerialNumber: serial, Subject: pkix.Name{CommonName: host},
		DNSNames: []string{host, "localhost"}, IPAddresses: addresses(),
		NotBefore: now.Add(-24 * time.Hour), NotAfter: now.Add(selfSignedLifetime), BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	for path, block := range map[string]*pem.Block{
		files.Key:  {Type: "PRIVATE KEY", Bytes: private},
		files.Cert: {Type: "CERTIFICATE", Bytes: cert},
	} {
		if err := fsutil.WriteDurably(path, pem.EncodeToMemory(block), 0o600); err != nil {
			return err
		}
	}
	return nil
}

// addresses returns this machine's IP addresses.
func addresses() []net.IP {
	var ips []net.IP
	all, _ := net.InterfaceAddrs() // a failure only adds to the browser's warning
	for _, a := range all {
		if n, ok := a.(*net.IPNet); ok {
			ips = append(ips, n.IP)
		}
	}
	return ips
}

// Secure applies the page's configuration, and returns the TLS settings for clients on other
// machines; nil if there is no certificate. Errors are only logged, because a misconfigured page
// must not stop a member. dir is where a self-signed certificate is stored.
func (p *Page) Secure(cfg config.Page, dir string, log *slog.Logger) *tls.Config {
	p.Access.PasswordFile = cfg.PasswordFile
	c, err := TLS(cfg, dir, log)
	if err == nil {
		_, err = ReadPassword(cfg.PasswordFile)
	}
	if err != nil {
		log.Error("other machines may not be able to read the status page", "error", err)
	}
	return c
}
