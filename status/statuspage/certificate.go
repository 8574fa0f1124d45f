package statuspage

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/fsutil"
	"kineshim/internal/pki"
	"kineshim/internal/pki/tlsfiles"
)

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

// ensureCertificate generates the files unless they exist and match. It never renews them, because
// browsers would warn again about each new certificate.
func ensureCertificate(files tlsfiles.Files, now time.Time) error {
	if _, err := tls.LoadX509KeyPair(files.Cert, files.Key); err == nil {
		return nil
	}
	host, err := os.Hostname()
	if err != nil {
		return err
	}
	cert, err := pki.SelfSigned(host, addresses(), now)
	if err != nil {
		return err
	}
	private, err := x509.MarshalPKCS8PrivateKey(cert.PrivateKey)
	if err != nil {
		return err
	}
	for path, block := range map[string]*pem.Block{
		files.Key:  {Type: "PRIVATE KEY", Bytes: private},
		files.Cert: {Type: "CERTIFICATE", Bytes: cert.Leaf.Raw},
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
