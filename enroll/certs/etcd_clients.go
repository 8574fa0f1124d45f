package certs

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/pki"
	"kineshim/internal/pki/clientcerts"
	"kineshim/raftwitness/member"
)

// IssueClientCertificates makes the etcd endpoint use certificates from the cluster, and require
// them from clients, if the configuration wants that. A failure to write them is only logged,
// because the node can vote and serve with the existing ones even if its disk is broken.
func (s *Store) IssueClientCertificates(cfg *config.Node, log *slog.Logger) error {
	if !cfg.IssuesCertificates() {
		return nil
	}
	s.clientConfig.Store(new(*cfg))
	s.newRenewer = func() (*clientcerts.Renewer, error) { return ClientRenewer(*s.clientConfig.Load()) }
	existing, _ := clientcerts.In(cfg.DataDir).Validity() // renewClients replaces an unreadable one
	s.k3s.Store(&existing)
	if err := s.renewClients(time.Now(), log); err != nil {
		log.Warn("renewing the certificates of etcd's clients failed: using the existing ones", "error", err)
	}
	d := clientcerts.In(cfg.DataDir)
	cfg.ClientTLS = config.ClientTLS{CertFile: d.ServerCert(), KeyFile: d.ServerKey(),
		ClientCertAuth: true, TrustedCAFile: d.Accepted()}
	return nil
}

// CoverAddresses reissues the endpoint's certificate if the configuration has other addresses.
func (s *Store) CoverAddresses(cfg config.Node, log *slog.Logger) error {
	s.clientConfig.Store(&cfg)
	return s.renewClients(time.Now(), log)
}

// renewClients renews the certificates that are due. The endpoint and k3s read the files for each
// connection.
func (s *Store) renewClients(now time.Time, log *slog.Logger) error {
	if s.newRenewer == nil {
		return nil
	}
	s.renewing.Lock()
	defer s.renewing.Unlock()
	k, err := s.newRenewer()
	if err == nil {
		err = k.Renew(now)
	}
	v, readErr := k.Validity()
	if readErr == nil && !v.NotAfter.Equal(s.k3s.Swap(&v).NotAfter) {
		log.Info("issued a certificate for k3s", "file", k.Cert(), "expires", v.NotAfter)
	}
	return errors.Join(err, readErr)
}

// Advice returns what an operator should know or do about this node's certificates, a line for
// each; "" if nothing.
func (s *Store) Advice() string {
	var all []string
	if why := s.authorities.waiting.Load(); why != nil && *why != "" {
		all = append(all, "the cluster's certificate authority is being renewed: "+*why)
	}
	if v := s.k3s.Load(); v != nil && v.Overdue(time.Now()) {
		all = append(all, fmt.Sprintf("the certificate of its k3s expires on %s and was not renewed: "+
			"see kineshim's log there", v.NotAfter.UTC().Format(time.DateTime)))
	}
	return strings.Join(all, "\n")
}

// ClientRenewer returns the renewer of the etcd endpoint's and k3s's certificates, with the
// authorities that are on disk now.
func ClientRenewer(cfg config.Node) (*clientcerts.Renewer, error) {
	authorities, err := pki.LoadClientAuthorities(member.CertificatesDir(cfg.DataDir))
	return &clientcerts.Renewer{Dir: clientcerts.In(cfg.DataDir), Authorities: authorities,
		Hosts: cfg.ClientHosts(), Lifetime: cfg.CertificateLifetime}, err
}

// IssuesClientCertificates reports whether etcd clients have certificates from the cluster's CA.
func (s *Store) IssuesClientCertificates() bool { return s.newRenewer != nil }
