package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/pki"
	"kineshim/internal/pki/clientcerts"
	"kineshim/internal/pki/grpctls"
	pb "kineshim/proto"
	"kineshim/raftwitness/member"
	"kineshim/testkit/testenv"
)

// asK3s is the TLS configuration of the API server in the k3s on a node's host: that of etcd's
// client library, with k3s's three options.
func asK3s(t *testing.T, r *rig, node string) *tls.Config {
	t.Helper()
	d := clientcerts.In(r.DataDir(node))
	conf, err := transport.TLSInfo{TrustedCAFile: d.CA(), CertFile: d.Cert(), KeyFile: d.Key()}.ClientConfig()
	must(t, err)
	return conf
}

// The etcd endpoints of a new cluster serve clients with a certificate that the cluster has issued
// for its k3s, on either node and through a failover, and no other clients. When such a certificate
// expires after a minute, neither side needs a restart. Meanwhile, an application uses a database
// of its own.
func TestK3sAndApplication_SurviveFailover(t *testing.T) {
	t.Parallel()
	testenv.Cluster(t, "cluster-test")
	shop := newShop(t)
	r, ctx := ownCluster(t, func(o *cluster.Options) {
		o.Certificates, o.Extra = true, shop.settings
		for node := range o.Extra {
			o.Extra[node] += minuteCertificates
		}
	})

	known, first := map[string]*tls.Config{}, map[string]*x509.Certificate{}
	for _, node := range cluster.DataNodes {
		known[node] = asK3s(t, r, node)
		first[node] = shownBy(t, r, node, known[node])
	}
	for _, node := range cluster.DataNodes {
		for _, of := range cluster.DataNodes {
			put(t, r, fmt.Sprintf("put through %s with the certificate of %s", node, of),
				etcdClient(t, known[of], r.ClientURL(node)))
		}
		refusesOthers(ctx, t, r, node, known[node])
	}

	both := etcdClient(t, known[cluster.B], r.ClientURL(cluster.A), r.ClientURL(cluster.B))
	put(t, r, "put before the failover", both)
	must(t, r.KillNode(r.primary(t)))
	put(t, r, "put after the failover", both)
	must(t, r.StartAll(ctx))
	must(t, r.WaitArmed(ctx))
	if r.primary(t) != cluster.A {
		must(t, r.Switchover(ctx, cluster.A))
		must(t, r.WaitArmed(ctx))
	}
	shop.outlivesThePrimary(ctx, t, r)

	for _, node := range cluster.DataNodes {
		time.Sleep(time.Until(first[node].NotAfter)) // both sides' first certificates expire then: they were issued together
		put(t, r, "put through "+node+" after the end of the first certificates",
			etcdClient(t, known[node], r.ClientURL(node)))
	}
}

// put writes through the client, within the time that eventually allows.
func put(t *testing.T, r *rig, what string, c *clientv3.Client) {
	t.Helper()
	r.eventually(t, what, func(ctx context.Context) error {
		_, err := c.Put(ctx, "/certified", what)
		return err
	})
}

// shownBy returns the certificate of the node's etcd endpoint.
func shownBy(t *testing.T, r *rig, node string, conf *tls.Config) *x509.Certificate {
	t.Helper()
	c, err := tls.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", r.ClientPort(node)), conf)
	must(t, err)
	defer c.Close()
	return c.ConnectionState().PeerCertificates[0]
}

// refusesOthers checks that the node refuses clients without a client certificate.
func refusesOthers(ctx context.Context, t *testing.T, r *rig, node string, known *tls.Config) {
	t.Helper()
	id, err := member.LoadIdentity(r.DataDir(node))
	must(t, err)
	credentials, err := id.LoadCredentials(r.DataDir(node))
	must(t, err)
	without, members := known.Clone(), known.Clone()
	without.GetClientCertificate = nil
	members.GetClientCertificate = credentials.Client(nil).GetClientCertificate
	plain := strings.Replace(r.ClientURL(node), "https://", "http://", 1)
	for what, c := range map[string]*clientv3.Client{
		"no certificate":         etcdClient(t, without, r.ClientURL(node)),
		"a member's certificate": etcdClient(t, members, r.ClientURL(node)),
		"plain text":             etcdClient(t, nil, plain),
	} {
		once, done := context.WithTimeout(ctx, 2*time.Second)
		if got, err := c.Get(once, "/certified", clientv3.WithSerializable()); err == nil {
			t.Errorf("%s answers %s: %v", node, what, got)
		}
		done()
	}
}

// k3sCertificate is the certificate that etcd's clients present.
func (x *intruder) k3sCertificate() *tls.Config {
	clients, err := x.authority.Clients()
	must(x.t, err)
	p, err := clients.RenewPair(pki.Pair{}, pki.CertificateSubject{Name: clientcerts.User}, time.Hour, time.Now())
	must(x.t, err)
	pair, err := tls.X509KeyPair(p.Cert, p.Key)
	must(x.t, err)
	return &tls.Config{Certificates: []tls.Certificate{pair}, InsecureSkipVerify: true}
}

func TestOperatorPort_RejectsEtcdClients(t *testing.T) {
	r := armed(t)
	conn, err := grpc.NewClient(r.remoteAddrs[cluster.A],
		grpc.WithTransportCredentials(grpctls.Credentials(newIntruder(t, r).k3sCertificate())))
	must(t, err)
	defer conn.Close()
	ctx, cancel := context.WithTimeout(t.Context(), connectTimeout)
	defer cancel()
	if _, err := pb.NewControlClient(conn).Status(ctx, &pb.StatusRequest{}); err == nil ||
		errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("%v", err)
	}
}

// A running server keeps its protocol when the key disappears from its file, and doesn't start again
// until the operator has chosen one.
func TestPlainText_NeedsAChoice(t *testing.T) {
	t.Parallel()
	testenv.Cluster(t, "cluster-test")
	r, ctx := ownCluster(t, func(*cluster.Options) {})
	const node, keep, change = cluster.B, "accept_plain_text: true", "accept_plain_text: false"

	r.reload(t, node, keep, "# the key", 1, "nothing was changed", keep, change)
	put(t, r, "put in plain text", etcdClient(t, nil, r.ClientURL(node)))

	must(t, r.Stop(ctx, node))
	must(t, prints(exec.CommandContext(ctx, shared.binaries.Kineshim, "--config", r.configFile(node)), 1, keep, change))

	text, err := os.ReadFile(r.configFile(node))
	must(t, err)
	must(t, os.WriteFile(r.configFile(node), []byte(string(text)+change+"\n"), 0o644))
	must(t, r.Start(ctx, node))
	must(t, r.WaitArmed(ctx))
	secure := strings.Replace(r.ClientURL(node), "http://", "https://", 1)
	put(t, r, "put with a certificate", etcdClient(t, asK3s(t, r, node), secure))
	put(t, r, "put through the unchanged server", etcdClient(t, nil, r.ClientURL(cluster.A)))

	once, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if got, err := etcdClient(t, nil, r.ClientURL(node)).Get(once, "/", clientv3.WithSerializable()); err == nil {
		t.Errorf("Get() in plain text = %v; want an error", got)
	}
}
