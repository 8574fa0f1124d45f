// Package certs holds a data node's certificates and renews them: its own, PostgreSQL's, those of
// etcd clients, and the cluster's certificate authority (CA).
package certs

import (
	"crypto/tls"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/pki"
	"kineshim/internal/pki/clientcerts"
	"kineshim/postgres"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/member"
)

// Store has a data node's certificates, and renews them.
type Store struct {
	Credentials *pki.Credentials
	// authorities has the CA with which this node signs certificates.
	authorities authorities
	lifetime    time.Duration
	// name and other are the names of the two PostgreSQLs in their certificates. host is where the
	// other node connects to this one's.
	name, other, host string
	// replication has the certificates for replication between the two PostgreSQLs.
	replication atomic.Pointer[replicationCertificates]
	// clientConfig has the addresses for the etcd endpoint's certificate.
	clientConfig atomic.Pointer[config.Node]
	// newRenewer renews the certificates of the etcd endpoint and of k3s, and k3s is the validity
	// of the latter's; nil if the cluster doesn't issue any. renewing is held while the files can
	// change.
	newRenewer func() (*clientcerts.Renewer, error)
	renewing   sync.Mutex
	k3s        atomic.Pointer[pki.Validity]
}

// replicationCertificates are this node's certificates for replication: as a client of the other
// node, and as a server.
type replicationCertificates struct {
	client postgres.TLS
	server tls.Certificate
	pki.Validity
	// by is the CA that signed them.
	by *pki.Authority
}

// Load reads the node's certificates, and issues new ones for its PostgreSQL.
func Load(cfg config.Node, id member.Identity, log *slog.Logger) (*Store, error) {
	s := &Store{lifetime: cfg.CertificateLifetime, name: postgresName(id, cfg.Name), other: postgresName(id, cfg.Other())}
	var err error
	if s.host, _, err = net.SplitHostPort(cfg.Self().Postgres); err != nil {
		return nil, err
	}
	self := id.Self().Member
	credentials, unusable := id.LoadCredentials(cfg.DataDir)
	if errors.Is(unusable, fs.ErrPermission) {
		return nil, unusable
	}
	if err := s.authorities.load(member.CertificatesDir(cfg.DataDir)); err != nil {
		return nil, incarnation.Damaged(err, self)
	}
	// The file is damaged, or the node has a new server ID after serve --alone.
	if s.Credentials = credentials; unusable != nil {
		log.Info("issuing a new certificate for this node", "server", id.ServerID, "reason", unusable)
		if s.Credentials, err = s.reissue(cfg.DataDir, id); err != nil {
			return nil, err
		}
	}
	if next := s.authorities.next.Load(); next != nil {
		if err := s.Credentials.Trust(next.DER()); err != nil {
			return nil, err
		}
	}
	// The node may have been switched off for a year. It must vote even if its disk is full.
	if err := s.renewOwn(time.Now(), log); err != nil {
		log.Warn("renewing this node's certificate failed: using the existing one",
			"error", err, "expires", s.Credentials.Validity().NotAfter)
	}
	replication, err := s.issueReplicationCertificates(s.Credentials.Now())
	if err != nil {
		return nil, err
	}
	s.replication.Store(replication)
	return s, nil
}

// reissue issues a new certificate for this node. Its CAs are kept, because a running k3s trusts only
// the etcd endpoint's current CA.
func (s *Store) reissue(dataDir string, id member.Identity) (*pki.Credentials, error) {
	e, err := id.Enrolment(s.authorities.current(), s.lifetime)
	if err != nil {
		return nil, err
	}
	if err := e.Certificates.SaveMember(member.CertificatesDir(dataDir)); err != nil {
		return nil, err
	}
	return id.LoadCredentials(dataDir)
}

// postgresName is the name of a data node's PostgreSQL in certificates, whatever its address.
func postgresName(id member.Identity, node string) string {
	return node + "." + pki.ServerName(id.ClusterID)
}

// issueReplicationCertificates issues new certificates for replication.
func (s *Store) issueReplicationCertificates(now time.Time) (*replicationCertificates, error) {
	names := []string{s.name}
	if net.ParseIP(s.host) == nil {
		names = append(names, s.host) // the other node uses the host name while it can't resolve it
	}
	authority := s.authorities.current()
	server, err := authority.ServerPair(names, s.lifetime, now)
	if err != nil {
		return nil, err
	}
	own := s.Credentials.ID()
	client, err := authority.ClientPair(postgres.ReplicationRole,
		pki.ID{Cluster: own.Cluster, Role: pki.Replication, Server: own.Server}, s.lifetime, now)
	if err != nil {
		return nil, err
	}
	r := &replicationCertificates{
		client: postgres.TLS{CA: s.Credentials.Trusted(), PeerName: s.other,
			ClientCert: client.Cert, ClientKey: client.Key},
		NotBefore: now, NotAfter: now.Add(s.lifetime), by: authority,
	}
	r.server, err = tls.X509KeyPair(server.Cert, server.Key)
	return r, err
}

// SignMemberRequest signs a new certificate for a member that has authenticated with its current
// one.
func (s *Store) SignMemberRequest(id pki.ID, request []byte) ([]byte, error) {
	cert, err := s.authorities.current().SignRequest(request, id, s.lifetime, s.Credentials.Now())
	if err != nil {
		return nil, err
	}
	return cert.Raw, nil
}

// renewOwn renews this node's certificate if it is due or was signed by an old CA.
//
// When the other members have seen the new one, they close connections that the old CA verified. By
// then, PostgreSQL must have its new certificates, so that it can reconnect.
func (s *Store) renewOwn(now time.Time, log *slog.Logger) error {
	// during the first step of a renewal it is too early
	replaced := s.Credentials.Outdated() && s.authorities.next.Load() == nil
	if r := s.replication.Load(); r != nil && r.by != s.authorities.current() {
		replaced = false
	}
	if !s.Credentials.Due(now) && !replaced {
		return nil
	}
	err := s.Credentials.Renew(func(request []byte) ([]byte, error) {
		return s.SignMemberRequest(s.Credentials.ID(), request)
	})
	if err != nil {
		return err
	}
	log.Info("this node's certificate was renewed", "expires", s.Credentials.Validity().NotAfter)
	return nil
}

// Enroll issues a new member's certificates. A renewal in progress doesn't wait for a member that
// has never connected, so they come from the authority that outlasts it.
// request is the member's certificate request (DER); with nil, a key is generated and included.
func (s *Store) Enroll(id member.Identity, request []byte) (e member.Enrolment, err error) {
	s.authorities.changing.Lock()
	defer s.authorities.changing.Unlock()
	if request == nil {
		e, err = id.EnrolmentAt(s.authorities.newest(), s.lifetime, s.Credentials.Now())
	} else {
		e, err = id.EnrolmentFor(request, s.authorities.newest(), s.lifetime, s.Credentials.Now())
	}
	if err != nil {
		return e, err
	}
	err = s.Credentials.AddAuthorities(&e.Certificates, s.authorities.current())
	return e, err
}

// PostgresClient returns the TLS settings with which PostgreSQL connects to the other node.
func (s *Store) PostgresClient() *postgres.TLS { return &s.replication.Load().client }

// PostgresServer returns the certificate of the replication port.
func (s *Store) PostgresServer() *tls.Certificate { return &s.replication.Load().server }

// PostgresValidity returns the validity of both.
func (s *Store) PostgresValidity() pki.Validity { return s.replication.Load().Validity }
