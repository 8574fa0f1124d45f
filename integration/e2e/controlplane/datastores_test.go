package controlplane

import (
	"context"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	_ "github.com/k3s-io/kine/pkg/drivers/mysql" // registers mysql://
	"github.com/k3s-io/kine/pkg/drivers/sqlite"
	"github.com/sirupsen/logrus"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/harness/plainkine"
	"kineshim/testkit/testenv"
)

// kineConnections is the size of kine's pool. Its default, unlimited, collapses under load.
const kineConnections = 20

// sqliteURL is how k3s opens its state.db.
func sqliteURL(file string) string { return "sqlite://" + file + "?" + sqlite.DefaultParams }

// startKine serves a database, as k3s does.
func startKine(t *testing.T, url string) (d datastore, stop func()) {
	t.Helper()
	logrus.SetLevel(logrus.WarnLevel)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	kine, err := plainkine.Start(l, plainkine.Options{DSN: url, Connections: kineConnections, Retain: 1000})
	must(t, err)
	stopped := false
	stop = func() {
		if !stopped {
			stopped = true
			if err := kine.Stop(); err != nil {
				t.Errorf("kine: %v", err)
			}
		}
	}
	t.Cleanup(stop)
	return datastore{url: "http://" + l.Addr().String()}, stop
}

// restoreEtcd restores a snapshot with etcd's own command, and starts etcd on it.
func restoreEtcd(t *testing.T, p *plane, snapshot string) datastore {
	t.Helper()
	client, peer := "http://"+testenv.Address(t), "http://"+testenv.Address(t)
	member := []string{"--name=e2e", "--data-dir=" + filepath.Join(p.dir, "etcd-data"),
		"--initial-cluster=e2e=" + peer, "--initial-advertise-peer-urls=" + peer}
	restore := exec.CommandContext(t.Context(), filepath.Join(p.programs, "etcdutl"), "snapshot", "restore", snapshot)
	restore.Args = append(restore.Args, member...)
	if out, err := restore.CombinedOutput(); err != nil {
		t.Fatalf("etcdutl: %v\n%s", err, out)
	}
	listen := []string{"--listen-client-urls=" + client, "--advertise-client-urls=" + client, "--listen-peer-urls=" + peer}
	etcd := p.run(t, "etcd", append(member, listen...)...)
	t.Cleanup(func() {
		if err := etcd.Stop(stopWithin); err != nil {
			t.Error(err)
		}
	})
	return datastore{url: client}
}

// shim is a cluster of kineshim: two data nodes and a witness.
type shim struct {
	*cluster.Cluster
	binaries cluster.Binaries
}

const armWithin = 3 * time.Minute

func startShim(t *testing.T) *shim {
	t.Helper()
	binaries, remove, err := cluster.BuildTemp(t.Context())
	must(t, err)
	t.Cleanup(remove)
	c, err := cluster.NewTemp(t.Context(), cluster.Options{Binaries: binaries, Certificates: true})
	must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(c.Evidence(t.Name()))
		}
		if err := c.Destroy(); err != nil {
			t.Error(err)
		}
	})
	s := &shim{c, binaries}
	must(t, c.StartAll(t.Context()))
	s.waitArmed(t)
	return s
}

func (s *shim) waitArmed(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), armWithin)
	defer cancel()
	must(t, s.WaitArmed(ctx))
}

// datastore is what an API server on the node's server needs: the endpoint there, and the certificate
// for k3s.
func (s *shim) datastore(node string) datastore {
	in := func(name string) string { return filepath.Join(s.DataDir(node), "clients", name) }
	return datastore{url: s.ClientURL(node), ca: in("ca.crt"), cert: in("k3s.crt"), key: in("k3s.key")}
}

// shimctl runs shimctl, which must print the expected text.
func (s *shim) shimctl(t *testing.T, want string, args ...string) {
	t.Helper()
	began := time.Now()
	args = append([]string{"--socket", s.SocketPath(cluster.A), "--socket", s.SocketPath(cluster.B)}, args...)
	out, err := exec.CommandContext(t.Context(), s.binaries.Shimctl, args...).CombinedOutput()
	if err != nil || !strings.Contains(string(out), want) {
		t.Fatalf("shimctl %s: %v, without %q\n%s", strings.Join(args, " "), err, want, out)
	}
	t.Logf("shimctl %s took %s\n%s", strings.Join(args[4:], " "), time.Since(began).Round(time.Millisecond), out)
}
