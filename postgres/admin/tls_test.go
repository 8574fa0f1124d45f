package admin_test

import (
	"bytes"
	"crypto/tls"
	"os"
	"strings"
	"testing"
	"time"

	"kineshim/internal/pki"
	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgserver"
	"kineshim/postgres/pgsession"
	"kineshim/testkit/testenv"
)

func TestTLS_ReplicationRequiresCertificate(t *testing.T) {
	ctx := Context(t)
	_, b := Pair(t, ctx)
	testenv.Until(t, "the standby streams", func() bool { return b.MustObserve(ctx).WalReceiver.Status == "streaming" })

	other, err := pki.NewAuthority("test", time.Now())
	Check(t, "authority", err)
	elsewhere := ClientTLS()
	elsewhere.PeerName = "other.kineshim.internal"
	for _, tc := range []struct {
		name string
		tls  *postgres.TLS
		want string
	}{
		{"without TLS", nil, "connections without TLS are not allowed"},
		{"with a certificate of another CA", mixed(ClientTLS(), NewTLS(other)), "unknown certificate authority"},
		{"to a server of another CA", mixed(NewTLS(other), ClientTLS()), "unknown authority"},
		{"to a server of another name", elsewhere, "not other.kineshim.internal"},
	} {
		cfg := *b.Config
		cfg.TLS = tc.tls
		s, err := pgserver.New(cfg)
		Check(t, "new", err)
		conn, err := s.Dialer.ConnectPeer(ctx, "postgres", nil)
		if err == nil {
			pgsession.CloseSession(conn)
			t.Errorf("%s: the connection was accepted", tc.name)
		} else if !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v, want %q", tc.name, err, tc.want)
		}
	}
	conn, err := b.Dialer.ConnectPeer(ctx, "postgres", nil)
	Check(t, "with valid certificates", err)
	if v := conn.Conn().(*tls.Conn).ConnectionState().Version; v != tls.VersionTLS13 {
		t.Errorf("TLS version %x", v)
	}
	pgsession.CloseSession(conn)
}

// mixed trusts what the one trusts, and presents the other's certificate.
func mixed(believes, shows *postgres.TLS) *postgres.TLS {
	return &postgres.TLS{CA: believes.CA, PeerName: PeerName, ClientCert: shows.ClientCert, ClientKey: shows.ClientKey}
}

func TestSetTLS_KeepsReplicationRunning(t *testing.T) {
	ctx := Context(t)
	_, b := Pair(t, ctx)
	testenv.Until(t, "the standby streams", func() bool { return b.MustObserve(ctx).WalReceiver.Status == "streaming" })
	walReceiver := b.MustObserve(ctx).WalReceiver.PID
	next := ClientTLS()
	Check(t, "renew", b.SetTLS(ctx, *next))
	if now := b.MustObserve(ctx).WalReceiver; now.PID != walReceiver || now.Status != "streaming" {
		t.Errorf("the standby's connection was closed: %+v", now)
	}
	// Renewed certificates survive a restart, and new connections use them.
	Check(t, "stop", b.StopFast(ctx))
	Check(t, "start", b.Start(ctx, nil))
	Check(t, "follow", b.Follow(ctx))
	testenv.Until(t, "the standby streams again",
		func() bool { return b.MustObserve(ctx).WalReceiver.Status == "streaming" })
	if got, err := os.ReadFile(b.Conf.ClientPath()); err != nil || !bytes.Contains(got, next.ClientCert) ||
		!bytes.Contains(got, next.ClientKey) {
		t.Errorf("walreceivers don't use the new certificate: %v", err)
	}
}
