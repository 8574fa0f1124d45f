package pgsession

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"net/url"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres"
)

// Dialer opens sessions on the local server and on the peer with the current certificates.
// It is safe for concurrent use.
type Dialer struct {
	// IgnoreSystemIndexes keeps new sessions from turning that setting off.
	IgnoreSystemIndexes atomic.Bool

	cfg *postgres.Config
	log *slog.Logger

	// localSecrets and peerSecrets are the passwords that each server last accepted: Config.Secrets, or their Next.
	localSecrets, peerSecrets atomic.Pointer[postgres.Secrets]
	// renewed replaces Config.TLS; nil until the first renewal.
	renewed atomic.Pointer[postgres.TLS]
}

// New returns a Dialer that starts with the passwords and certificates in cfg.
func New(cfg *postgres.Config) *Dialer {
	d := &Dialer{cfg: cfg, log: cfg.Log}
	d.localSecrets.Store(&cfg.Secrets)
	d.peerSecrets.Store(&cfg.Secrets)
	return d
}

// UseTLS replaces the certificates for new connections.
func (d *Dialer) UseTLS(t postgres.TLS) { d.renewed.Store(&t) }

// ConnectAs opens a session as Superuser or ReplicationRole, through the socket or at the peer.
func (d *Dialer) ConnectAs(
	ctx context.Context, peer bool, role, database string, params map[string]string,
) (*pgconn.PgConn, error) {
	host, port, secure := d.cfg.SocketDir, d.cfg.Port, (*tls.Config)(nil)
	accepted := &d.localSecrets
	if peer {
		var err error
		if secure, err = d.ClientConfig(); err != nil {
			return nil, err
		}
		host, port = cmp.Or(d.PeerAddress(ctx), d.cfg.PeerHost()), d.cfg.Peer.Port
		accepted = &d.peerSecrets
	}
	if d.IgnoreSystemIndexes.Load() {
		params = maps.Clone(params)
		delete(params, "ignore_system_indexes")
	}

	first := accepted.Load()
	conn, err := ConnectTLS(ctx, secure, host, port, role, first.Password(role), database, params)
	if d.cfg.Secrets.Next == nil || SQLState(err) != WrongPassword {
		return conn, err
	}

	second := cmp.Or(first.Next, &d.cfg.Secrets)
	conn, err = ConnectTLS(ctx, secure, host, port, role, second.Password(role), database, params)
	if err != nil {
		return nil, err
	}
	accepted.Store(second)
	return conn, nil
}

// SuperuserPassword returns the password of Superuser that the local server last accepted.
func (d *Dialer) SuperuserPassword() string { return d.localSecrets.Load().Superuser }

// PeerPassword returns the password of ReplicationRole that the peer last accepted.
func (d *Dialer) PeerPassword() string { return d.peerSecrets.Load().Replication }

// PeerSecrets returns the passwords that the peer's database has now, without a Next.
func (d *Dialer) PeerSecrets(ctx context.Context) (postgres.Secrets, error) {
	if d.cfg.Secrets.Next == nil {
		return d.cfg.Secrets, nil
	}

	conn, err := d.ConnectPeer(ctx, "postgres", nil)
	if err != nil {
		return postgres.Secrets{}, fmt.Errorf("check the peer's passwords: %w", err)
	}
	CloseSession(conn)

	accepted := *d.peerSecrets.Load()
	accepted.Next = nil
	return accepted, nil
}

// TLS returns the current TLS; nil: none.
func (d *Dialer) TLS() *postgres.TLS {
	if t := d.renewed.Load(); t != nil {
		return t
	}
	return d.cfg.TLS
}

// ConnectPeer opens a session on the peer's PostgreSQL as ReplicationRole.
func (d *Dialer) ConnectPeer(ctx context.Context, database string, params map[string]string) (*pgconn.PgConn, error) {
	return d.ConnectAs(ctx, true, postgres.ReplicationRole, database, params)
}

// ClientConfig returns nil without TLS.
func (d *Dialer) ClientConfig() (*tls.Config, error) {
	t := d.TLS()
	if t == nil {
		return nil, nil
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(t.CA) {
		return nil, errors.New("can't parse the cluster's CA certificate")
	}
	cert, err := tls.X509KeyPair(t.ClientCert, t.ClientKey)
	if err != nil {
		return nil, fmt.Errorf("the certificate for %s: %w", postgres.ReplicationRole, err)
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS13, RootCAs: roots, ServerName: t.PeerName, Certificates: []tls.Certificate{cert},
	}, nil
}

// resolveTimeout limits the lookup of the peer's name.
const resolveTimeout = 2 * time.Second

// PeerAddress looks up the peer's name, because a walreceiver that waits for the name service can't
// be stopped. It returns "" if the peer is configured by address, or if the name can't be resolved
// at the moment.
func (d *Dialer) PeerAddress(ctx context.Context) string {
	if _, err := netip.ParseAddr(d.cfg.PeerHost()); err == nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	addrs, err := d.cfg.Hosts.Lookup(ctx, d.cfg.PeerHost())
	if err != nil {
		d.log.Warn("can't resolve the peer's name", "host", d.cfg.PeerHost(), "error", err)
		return ""
	}
	return addrs[0].String()
}

// KineDSN returns the endpoint with which kine's pgsql driver connects as KineRole, through the
// socket in socketDir: Config's own, or that of a relay in front of it. It contains the password.
func (d *Dialer) KineDSN(socketDir string) string {
	u := url.URL{
		Scheme: "postgres",
		User:   url.UserPassword(postgres.KineRole, d.cfg.Secrets.Kine),
		Path:   "/" + postgres.Database,
		RawQuery: url.Values{
			"host":               {socketDir},
			"port":               {strconv.Itoa(d.cfg.Port)},
			"sslmode":            {"disable"},
			"synchronous_commit": {"on"},
		}.Encode(),
	}
	return u.String()
}
