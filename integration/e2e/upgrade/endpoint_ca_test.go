package upgrade

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/harness/audit"
	"kineshim/integration/harness/cluster"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/pki"
	"kineshim/internal/pki/clientcerts"
	"kineshim/raftwitness/member"
	"kineshim/testkit/testenv"
	"kineshim/testkit/wait"
)

// systemctlScript describes a k3s.service whose invocation ID is in the file beside it.
const systemctlScript = `#!/bin/sh
[ "$2" = k3s.service ] || exec echo ActiveState=inactive
echo ActiveState=active
echo "InvocationID=$(cat "${0%/*}/invocation")"
`

// k3sRig has a client on each server that, like k3s, reads its CA file only when it starts.
type k3sRig struct {
	*rig
	systemd  string // has a directory for each server
	k3s      map[string]*tls.Config
	restarts int
}

func (r *k3sRig) restartK3s(t *testing.T, node string) {
	t.Helper()
	r.k3s[node] = r.startedNow(t, node)
	r.restarts++
	must(t, os.WriteFile(filepath.Join(r.systemd, node, "invocation"), fmt.Append(nil, r.restarts), 0o644))
}

// startedNow returns the configuration of a k3s that starts now.
func (r *k3sRig) startedNow(t *testing.T, node string) *tls.Config {
	t.Helper()
	d := clientcerts.In(r.DataDir(node))
	config, err := transport.TLSInfo{TrustedCAFile: d.CA(), CertFile: d.Cert(), KeyFile: d.Key()}.ClientConfig()
	must(t, err)
	return config
}

// requireWrites writes over new connections: as each running k3s, and as one that starts now.
func (r *k3sRig) requireWrites(t *testing.T, through ...string) {
	t.Helper()
	for _, node := range cluster.DataNodes {
		for _, tlsConfig := range []*tls.Config{r.k3s[node], r.startedNow(t, node)} {
			for _, endpoint := range through {
				config := audit.ClientConfig([]string{r.ClientURL(endpoint)})
				config.TLS = tlsConfig
				client, err := clientv3.New(config)
				must(t, err)

				ctx, cancel := context.WithTimeout(t.Context(), askWithin)
				_, err = client.Put(ctx, "/k3s", node)
				cancel()
				client.Close()
				if err != nil {
					t.Fatalf("the k3s of %s can't write through %s: %v", node, endpoint, err)
				}
			}
		}
	}
}

// failOverAndRollBack kills the primary, and then runs the old release on the node for a while, as the primary.
func (r *k3sRig) failOverAndRollBack(t *testing.T, node string) {
	t.Helper()
	primary := r.primary(t)
	must(t, r.KillNode(primary))
	r.requireWrites(t, cluster.Other(primary))
	must(t, r.Start(t.Context(), primary))
	r.waitArmed(t)

	r.change(t, node, r.old)
	r.waitArmed(t)
	if r.primary(t) != node {
		r.switchover(t, node)
		r.waitArmed(t)
	}
	r.requireWrites(t, cluster.DataNodes...)

	r.change(t, node, r.now)
	r.waitArmed(t)
	r.requireWrites(t, cluster.DataNodes...)
}

// await waits until both servers have so many CAs in their files, and only these need a restart of k3s.
func (r *k3sRig) await(t *testing.T, cas int, needRestart ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), armWithin)
	defer cancel()
	for _, node := range cluster.DataNodes {
		must(t, wait.Until(ctx, "the CA file of "+node+" changes", func() string {
			file, err := os.ReadFile(clientcerts.In(r.DataDir(node)).CA())
			if n := bytes.Count(file, []byte("BEGIN")); n != cas {
				return fmt.Sprintf("it has %d CAs, not %d: %v", n, cas, err)
			}
			return ""
		}))

		check := cluster.Passing(healthcode.RestartNeeded, node)
		if slices.Contains(needRestart, node) {
			check = cluster.Failing(healthcode.RestartNeeded, node)
		}
		must(t, r.WaitStatus(ctx, node, "the need for a restart is right", check))
	}
}

// 0.7.0 has renewed the cluster's CA, but not the endpoint's. The upgrade completes that. At each step, both k3s
// can use both servers, also after a failover or a rollback.
func TestEndpointCA_SurvivesFailoverAndRollbackAtEachStep(t *testing.T) {
	testenv.Long(t, "upgrade-test")
	const a, b = cluster.A, cluster.B
	systemd, err := os.MkdirTemp("/tmp", "kineshim-systemd-") // the servers may run as another user
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(systemd) })
	must(t, os.Chmod(systemd, 0o755))

	env := map[string][]string{}
	for _, node := range cluster.DataNodes {
		dir := filepath.Join(systemd, node)
		must(t, os.Mkdir(dir, 0o755))
		must(t, os.WriteFile(filepath.Join(dir, "systemctl"), []byte(systemctlScript), 0o755))
		env[node] = []string{"PATH=" + dir + ":" + os.Getenv("PATH")}
	}
	r := &k3sRig{systemd: systemd, k3s: map[string]*tls.Config{}}
	r.rig = createdBy(t, releaseNamed("0.7.0"), func(o *cluster.Options) {
		o.Network, o.Extra, o.Certificates, o.Env = "", nil, true, env
	})
	r.restartK3s(t, a)
	r.restartK3s(t, b)
	first, err := pki.LoadClientAuthorities(member.CertificatesDir(r.DataDir(a)))
	must(t, err)
	r.renew(t, a)

	t.Log("the files get both CAs")
	for _, node := range cluster.DataNodes {
		r.change(t, node, r.now)
		r.waitArmed(t)
		r.requireWrites(t, cluster.DataNodes...)
	}
	r.await(t, 2, a, b)
	r.failOverAndRollBack(t, b)

	t.Log("one k3s has restarted, which a rollback of its server makes uncertain")
	r.await(t, 2, a, b)
	r.restartK3s(t, a)
	r.await(t, 2, b)
	r.failOverAndRollBack(t, a)
	r.await(t, 2, a, b)

	t.Log("the new CA signs, and the old one is removed")
	r.restartK3s(t, a)
	r.restartK3s(t, b)
	r.await(t, 1, a, b)
	r.failOverAndRollBack(t, b)
	r.await(t, 1, a, b)

	t.Log("both k3s have dropped the old CA")
	r.restartK3s(t, a)
	r.restartK3s(t, b)
	r.await(t, 1)
	r.failOverAndRollBack(t, a)
	r.await(t, 1)

	for _, node := range cluster.DataNodes {
		file, err := os.ReadFile(clientcerts.In(r.DataDir(node)).CA())
		if err != nil || bytes.Contains(file, first.Endpoint.PEM()) {
			t.Errorf("the CA file of %s still has the first CA, or: %v", node, err)
		}
	}
}
