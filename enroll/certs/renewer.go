package certs

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"log/slog"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/process/loglimit"
	"kineshim/internal/timers"
	"kineshim/postgres/pgserver"
	"kineshim/raftwitness"
	"kineshim/status/members"

	"google.golang.org/grpc"
)

// Renewer renews a running node's certificates and, together with the other members, the CA.
type Renewer struct {
	Store     *Store
	Config    config.Node
	ClusterID string
	Members   *members.List
	Voter     *raftwitness.Node
	Postgres  *pgserver.Server
	Peer      grpc.ClientConnInterface // to the other data node
	Endpoint  *EndpointRenewal
	Log       *slog.Logger
}

// renewTimeout limits one renewal of PostgreSQL's certificates, which waits for a clone or rewind
// in progress.
const renewTimeout = 10 * time.Second

// RenewCertificates renews this node's certificates before they expire, until ctx is canceled.
func (r *Renewer) RenewCertificates(ctx context.Context) error {
	logLimit := loglimit.New(loglimit.Once) // a failure can persist for months
	note := func(what string, ends time.Time, err error) {
		switch {
		case err == nil:
			logLimit.Forget(what)
		case ctx.Err() == nil && logLimit.Allow(time.Now(), what, err.Error()).Due:
			r.Log.Warn("renewing "+what+" failed: retrying", "error", err, "expires", ends)
		}
	}
	for {
		now := time.Now()
		err := r.Store.renewOwn(now, r.Log)
		note("this node's certificate", r.Store.Credentials.Validity().NotAfter, err)
		err = r.renewPostgres(ctx)
		note("PostgreSQL's certificates", r.Store.replication.Load().NotAfter, err)
		if k3s := r.Store.k3s.Load(); k3s != nil {
			err = r.Store.renewClients(now, r.Log)
			note("the certificates of etcd's clients", k3s.NotAfter, err)
		}
		if !sleepUntilClockStep(ctx, now, raftwitness.CertificateCheckPause(r.Store.Credentials.Validity())) {
			return nil
		}
	}
}

// sleepUntilClockStep waits until the wall clock has advanced by pause, or was set back. So when
// NTP corrects the clock after a boot, k3s gets a valid certificate within a second. It returns
// false if ctx is canceled.
func sleepUntilClockStep(ctx context.Context, since time.Time, pause time.Duration) bool {
	t := timers.NewTicker(authorityPoll)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return false
		case <-t.C:
		}
		if passed := time.Since(since.Round(0)); passed < 0 || passed >= pause { // Round drops the monotonic time
			return true
		}
	}
}

// renewPostgres issues new certificates for PostgreSQL if the current ones are due, or if the CA
// has changed.
func (r *Renewer) renewPostgres(ctx context.Context) error {
	s, now := r.Store, r.Store.Credentials.Now()
	old := s.replication.Load()
	current := !old.Due(now) && !old.NotBefore.After(now)
	if current && old.by == s.authorities.current() && bytes.Equal(old.client.CA, s.Credentials.Trusted()) {
		return nil
	}
	next, err := s.issueReplicationCertificates(now)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, renewTimeout)
	defer cancel()
	if err := r.Postgres.SetTLS(ctx, next.client); err != nil {
		return err
	}
	s.replication.Store(next)
	r.Log.Info("PostgreSQL's certificates were renewed")
	return nil
}

// renewAll renews the certificates that are due, or weren't signed by the current CA.
func (r *Renewer) renewAll(ctx context.Context) error {
	now := time.Now()
	// In this order; see renewOwn.
	err := errors.Join(r.renewPostgres(ctx), r.Store.renewOwn(now, r.Log), r.Store.renewClients(now, r.Log))
	r.Voter.Renewer().CheckCertificates()
	return err
}

// WatchTrust calls reconnect whenever a CA is no longer trusted, until ctx is canceled. Raft and
// replication handle their own connections.
func (r *Renewer) WatchTrust(ctx context.Context,
	reconnect func(_ context.Context, untrusted func(*x509.Certificate) bool)) error {
	c := r.Store.Credentials
	t := timers.NewTicker(authorityPoll)
	defer t.Stop()
	for trusted := c.Trusted(); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
		}
		now := c.Trusted()
		if c.Renewing() || bytes.Equal(now, trusted) {
			continue
		}
		if err := r.Store.renewClients(time.Now(), r.Log); err != nil {
			continue // the etcd endpoint still accepts the old authority; RenewCertificates logs the reason
		}
		trusted = now
		r.Log.Info("closing connections that were verified by the cluster's old certificate authority")
		reconnect(ctx, func(cert *x509.Certificate) bool { return !c.Trusts(cert) })
	}
}
