package pgfixture

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"testing"
	"time"

	"kineshim/internal/pki"
	"kineshim/postgres"
	"kineshim/postgres/pgproxy"
	"kineshim/postgres/pgserver"
)

// PeerName is the name of all test servers in their cluster.
const PeerName = "pg.kineshim.internal"

// CA issues the certificates of all test servers.
var CA = sync.OnceValue(func() *pki.Authority {
	a, err := pki.NewAuthority("test", time.Now())
	if err != nil {
		panic(err)
	}
	return a
})

func ClientTLS() *postgres.TLS { return NewTLS(CA()) }

func NewTLS(a *pki.Authority) *postgres.TLS {
	client, err := a.ClientPair(postgres.ReplicationRole,
		pki.ID{Cluster: "test", Role: pki.Replication, Server: "a-1"}, time.Hour, time.Now())
	if err != nil {
		panic(err)
	}
	return &postgres.TLS{CA: a.PEM(), PeerName: PeerName, ClientCert: client.Cert, ClientKey: client.Key}
}

// relay admits the peer, as kineshim does.
func relay(t *testing.T, s *pgserver.Server) {
	t.Helper()
	pair, err := CA().ServerPair([]string{PeerName}, time.Hour, time.Now())
	Check(t, "certificate", err)
	cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
	Check(t, "certificate", err)
	clients := x509.NewCertPool()
	clients.AppendCertsFromPEM(CA().PEM())
	r, err := pgproxy.New(pgproxy.Config{
		For: "replication", Gate: pgproxy.Always{},
		Accounts:   []pgproxy.Account{{Database: "postgres", User: postgres.ReplicationRole}},
		Replicator: postgres.ReplicationRole,
		Socket:     s.SocketPath(), MaxConnections: 20, NoPlainText: true, Log: slog.New(slog.DiscardHandler),
		TLS: &tls.Config{
			MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{cert}, ClientAuth: tls.RequireAndVerifyClientCert,
			ClientCAs: clients,
		},
	})
	Check(t, "relay", err)
	ln, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", s.Config.Port))
	Check(t, "relay", err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- r.Run(ctx, []net.Listener{ln}) }()
	t.Cleanup(func() {
		cancel()
		Check(t, "relay", <-done)
	})
}
