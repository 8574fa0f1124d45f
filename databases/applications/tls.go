package applications

import (
	"crypto/tls"
	"fmt"
	"time"

	"kineshim/internal/pki"
	"kineshim/postgres/pgproxy"
)

// configureTLS sets what the relay offers, and who must use it. With accept_plain_text alone it offers
// nothing, because some drivers fail on a certificate that they can't verify.
func (s *Server) configureTLS(cfg *pgproxy.Config) error {
	apps := s.Config.Applications
	if s.TLS != nil {
		cfg.TLS, cfg.NoPlainText = s.TLS.ServerConfig(), !apps.AcceptPlainText
	}
	if !apps.AutomaticTLS() {
		return nil
	}

	// No client verifies it, so it needs no real name. The key is never stored, so no stolen disk has it.
	certificate, err := pki.SelfSigned("kineshim", nil, time.Now())
	if err != nil {
		return fmt.Errorf("set up TLS for applications: %w", err)
	}
	cfg.TLS = &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{certificate}}
	cfg.AdmitPlainText = s.PlainText.Admit
	return nil
}
