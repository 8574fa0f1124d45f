// Package replicationport serves the replication port, for current members of the cluster only.
package replicationport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"kineshim/enroll/certs"
	"kineshim/failover"
	"kineshim/internal/config"
	"kineshim/internal/netio/hostcache"
	"kineshim/internal/pki"
	"kineshim/internal/pki/grpctls"
	"kineshim/internal/process/lifecycle"
	"kineshim/internal/timers"
	"kineshim/node/ports"
	"kineshim/postgres"
	"kineshim/postgres/pgproxy"
	"kineshim/postgres/pgserver"
	"kineshim/status/members"
)

// replicationConnections limits the connections of the other node's PostgreSQL. It needs one for
// replication, two more for a clone, and one briefly for each check. A major upgrade adds connectionsPerDatabase.
const replicationConnections, connectionsPerDatabase = 16, 2

// replicationLinger is how long the standby's walreceiver keeps its connection after PostgreSQL has
// exited here, which is long enough for most takeovers. Otherwise the standby would start another
// walreceiver at once, and the takeover would have to wait for that one to start and exit.
const replicationLinger = 250 * time.Millisecond

// Port is the port to which the other node's PostgreSQL connects.
type Port struct {
	Config   config.Node
	PeerHost string // of the other node's PostgreSQL
	Members  *members.List
	Certs    *certs.Store
	Agent    *failover.Agent
	Postgres *pgserver.Server
	// PeerConns are the gRPC connections between the data nodes. They are closed together with
	// the replication connections when a member is replaced.
	PeerConns *grpctls.PeerConns
	Hosts     *hostcache.Cache
	Limits    *ports.Limits
	Log       *slog.Logger
}

// relayConfig is for the relay that forwards connections of the other node's PostgreSQL to this node's.
func (p *Port) relayConfig() pgproxy.Config {
	return pgproxy.Config{
		For: "replication", Hint: "This port is for the other data node's PostgreSQL.", Gate: pgproxy.Always{},
		Accounts:   []pgproxy.Account{{Database: "postgres", User: postgres.ReplicationRole}},
		Replicator: postgres.ReplicationRole,
		Everywhere: func(user string) bool { return user == postgres.Superuser && p.Agent.Copied() },
		From:       p.replicatesFrom(), Proven: true, TLS: p.replicationTLS(), NoPlainText: true,
		Socket: p.Postgres.SocketPath(), MaxConnections: p.maxConnections(), Linger: replicationLinger, Log: p.Log,
	}
}

func (p *Port) maxConnections() int {
	return replicationConnections + connectionsPerDatabase*postgres.ReplicatedDatabases(p.Postgres.Conf.Applications())
}

// Start serves the replication port.
func (p *Port) Start(g *lifecycle.Group) (stop func() error, err error) {
	relay, err := pgproxy.New(p.relayConfig())
	if err != nil {
		return nil, err
	}
	ln, err := ports.ListenForPeer(p.Hosts, p.Config.Self().Postgres)
	if err != nil {
		return nil, fmt.Errorf("members.%s.postgres: %w", p.Config.Name, err)
	}
	p.Limits.AddCounter("replication", relay)
	stopRelay := g.Go(func(ctx context.Context) error { return relay.Run(ctx, []net.Listener{ln}) })
	stopClosing := g.Go(func(ctx context.Context) error { return p.closeReplacedMembers(ctx, relay) })
	return func() error { return errors.Join(stopClosing(), stopRelay()) }, nil
}

// replacedMembersPoll is the interval of closeReplacedMembers.
const replacedMembersPoll = 500 * time.Millisecond

// closeReplacedMembers closes the connections of data nodes that are no longer members, until ctx
// is canceled. PostgreSQL's connections are also closed once the CA that verified them is no longer
// trusted. It also adjusts the relay's limit to the databases.
func (p *Port) closeReplacedMembers(ctx context.Context, r *pgproxy.Relay) error {
	t := timers.NewTicker(replacedMembersPoll)
	defer t.Stop()
	limit := 0
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
		}
		closed := p.PeerConns.CloseIf(func(cert *x509.Certificate) bool {
			id, err := pki.IDOf(cert)
			return err != nil || p.Members.IsDataNode(id) != nil
		})
		r.Cut(func(s tls.ConnectionState) bool {
			id, err := pki.IDOf(s.PeerCertificates[0])
			return err != nil || p.Members.MayReplicate(id) != nil
		}, "the member was replaced or given up")
		r.Cut(func(s tls.ConnectionState) bool { return !p.Certs.Credentials.Trusts(s.PeerCertificates[0]) },
			"the cluster's certificate authority was renewed")
		if now := p.maxConnections(); now != limit {
			limit = now
			r.Update(p.relayConfig())
		}
		if closed > 0 {
			p.Log.Info("closed the connections of a replaced member", "connections", closed)
		}
	}
}

// replicatesFrom returns the other data node's address; nil if the configuration has only its name.
// The certificate authenticates the node in any case.
func (p *Port) replicatesFrom() []netip.Prefix {
	a, err := netip.ParseAddr(p.PeerHost)
	if err != nil {
		return nil
	}
	a = a.Unmap().WithZone("")
	return []netip.Prefix{netip.PrefixFrom(a, a.BitLen())}
}

// replicationTLS requires a replication certificate of one of this cluster's data nodes, and
// presents the certificate that the other node's PostgreSQL expects.
func (p *Port) replicationTLS() *tls.Config {
	c := p.Certs.Credentials.Server(p.Members.MayReplicate)
	c.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		return p.Certs.PostgresServer(), nil
	}
	return c
}
