package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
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

// The shared cluster has a configuration of the first release: its clients use plain text, and a
// warning says what to change.
func TestConfig_FirstReleaseServesPlainText(t *testing.T) {
	r := armed(t)
	for _, node := range cluster.DataNodes {
		put(t, r, "put in plain text", etcdClient(t, nil, r.ClientURL(node)))
	}
	out, err := exec.CommandContext(t.Context(), shared.binaries.Shimctl, "--socket", r.SocketPath(cluster.A),
		"status").CombinedOutput()
	for _, node := range cluster.DataNodes {
		want := fmt.Sprintf("\n%s: %s requires no client certificate", node, r.ClientURL(node))
		if err != nil || !strings.Contains(string(out), want) || !strings.Contains(string(out), "accept_plain_text: false") {
			t.Errorf("status: %v, want %q\n%s", err, want, out)
		}
	}
}
