package apiservers

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"

	"kineshim/internal/config"
	"kineshim/internal/fsutil"
)

// TLS returns the configuration for health checks. nil means that certificates are neither
// verified nor presented. The files are read for each check, because k3s creates them only once its
// datastore works, and renews them.
func TLS(cfg config.APIServer) *tls.Config {
	if cfg.CAFile == "" && cfg.CertFile == "" {
		return nil
	}
	conf := &tls.Config{InsecureSkipVerify: true} // VerifyConnection verifies the certificate
	if cfg.CAFile != "" {
		conf.VerifyConnection = func(s tls.ConnectionState) error { return verifyAPIServer(s, cfg.CAFile) }
	}
	if cfg.CertFile != "" {
		conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			c, err := fsutil.ReadKeyPair(cfg.CertFile, cfg.KeyFile)
			return &c, err
		}
	}
	return conf
}

// verifyAPIServer does what crypto/tls does by itself if the CA is known in advance.
func verifyAPIServer(s tls.ConnectionState, caFile string) error {
	pem, err := fsutil.ReadExternal(caFile)
	if err != nil {
		return fmt.Errorf("apiserver.ca_file: %w", err)
	}
	o := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), DNSName: s.ServerName}
	if !o.Roots.AppendCertsFromPEM(pem) {
		return fmt.Errorf("apiserver.ca_file: %s holds no certificate", caFile)
	}
	for _, c := range s.PeerCertificates[1:] {
		o.Intermediates.AddCert(c)
	}
	_, err = s.PeerCertificates[0].Verify(o)
	return err
}
