package e2e

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"kineshim/enroll/passwords"
	"kineshim/integration/harness/cluster"
	"kineshim/internal/pki"
	"kineshim/internal/pki/clientcerts"
	"kineshim/internal/pki/grpctls"
	"kineshim/postgres"
	"kineshim/proto"
	"kineshim/raftwitness/member"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"

	"kineshim/testkit/testenv"
)

// dialAsPeer connects to a data node's peer port with the other data node's current certificate.
func (r *rig) dialAsPeer(t *testing.T, node string) *grpc.ClientConn {
	t.Helper()
	dir := r.DataDir(cluster.Other(node))
	id, err := member.LoadIdentity(dir)
	must(t, err)
	peer, err := id.LoadCredentials(dir)
	must(t, err)
	address := newIntruder(t, r).addressOf(node, func(p cluster.Ports) int { return p.Peer })
	conn, err := grpc.NewClient(address,
		grpc.WithTransportCredentials(grpctls.Credentials(peer.Client(func(pki.ID) error { return nil }))))
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	return conn
}

// authority is the CA with which the data node signs certificates.
func (r *rig) authority(t *testing.T, node string) *pki.Authority {
	t.Helper()
	a, err := pki.LoadAuthority(member.CertificatesDir(r.DataDir(node)))
	must(t, err)
	return a
}

// secrets are PostgreSQL's passwords as the data node has them.
func (r *rig) secrets(t *testing.T, node string) postgres.Secrets {
	t.Helper()
	s, err := passwords.Load(r.DataDir(node))
	must(t, err)
	return s
}

// Anyone with the disk of a replaced data node has the CA key, and could impersonate any member.
// After the replacement, the key grants no access; k3s keeps working without a restart.
func TestAuthority_OfReplacedNodeIsRejected(t *testing.T) {
	t.Parallel()
	testenv.Cluster(t, "cluster-test")
	r, ctx := ownCluster(t, func(o *cluster.Options) { o.Certificates = true })
	p := r.primary(t)
	standby := cluster.Other(p)
	k3s := etcdClient(t, asK3s(t, r, p), r.ClientURL(p))
	put(t, r, "put before", k3s)
	thief := newIntruder(t, r)
	// opened lists the ports that accept a client that uses the old CA to impersonate the standby.
	opened := func() (ports []string) {
		id, err := member.LoadIdentity(r.DataDir(standby))
		must(t, err)
		member := thief.with(thief.authority, id.Subject(), time.Hour, time.Now()).Client(func(pki.ID) error { return nil })
		member.VerifyConnection = nil // accepts any server
		at := func(node string, port func(cluster.Ports) int) string { return thief.addressOf(node, port) }
		raft := func(p cluster.Ports) int { return p.Raft }
		thief.b = id
		for port, err := range map[string]error{
			"peer":               thief.peer(at(p, func(p cluster.Ports) int { return p.Peer }), member),
			"the witness's Raft": thief.raft(at(cluster.Witness, raft), member),
			"PostgreSQL": thief.postgres(at(p, func(p cluster.Ports) int { return p.Postgres }),
				thief.replicationCertificate(pki.Replication, id.ServerID)),
		} {
			if err == nil {
				ports = append(ports, port)
			}
		}
		return ports
	}
	if ports := opened(); len(ports) != 3 {
		t.Fatalf("before the replacement, it is accepted at %q", ports)
	}

	must(t, r.KillNode(standby))
	disk, oldDisk := r.DataDir(standby), r.DataDir(standby)+".old"
	must(t, os.Rename(disk, oldDisk))
	control, err := r.Control(p)
	must(t, err)
	r.eventually(t, "replace "+standby, func(context.Context) error {
		for range 3 { // an impatient operator starts several renewals, and the last one counts
			hasty, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
			_, _ = control.Replace(hasty, &proto.ReplaceRequest{Node: standby, Operator: "test"}) // the result doesn't matter
			cancel()
		}
		return r.Replace(ctx, p, standby, false)
	})
	r.eventually(t, "the old authority opens nothing", func(context.Context) error {
		if ports := opened(); len(ports) > 0 {
			return fmt.Errorf("it opens %q", ports)
		}
		return nil
	})
	put(t, r, "put after the replacement", k3s)
	newDisk := disk + ".new"
	must(t, os.Rename(disk, newDisk))
	must(t, os.Rename(oldDisk, disk))
	r.start(t, standby)
	old, err := r.Control(standby)
	must(t, err)
	r.eventually(t, "the old machine refuses to serve beside the cluster", func(ctx context.Context) error {
		preview, err := old.PreviewAlone(ctx, &proto.PreviewAloneRequest{})
		if err == nil && (preview.Possible || !strings.Contains(preview.Reason, "has probably been replaced")) {
			err = errors.New(preview.Reason)
		}
		return err
	})
	must(t, r.KillNode(standby))
	must(t, os.RemoveAll(disk))
	must(t, os.Rename(newDisk, disk))
	put(t, r, "put over a new connection", etcdClient(t, asK3s(t, r, p), r.ClientURL(p)))
	// Another renewal would invalidate the new node's enrollment. While the last one is in
	// progress, shimctl waits for it instead.
	r.eventually(t, "another renewal is refused", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		out, err := exec.CommandContext(ctx, shared.binaries.Shimctl, "--socket", r.SocketPath(p), "certificates",
			"renew").CombinedOutput()
		if err == nil || !strings.Contains(string(out), "has not joined yet") ||
			!strings.Contains(string(out), "shimctl node replace "+standby) {
			return fmt.Errorf("certificates renew: %v: %s", err, out)
		}
		return nil
	})
	must(t, r.StartAll(ctx))
	r.waitArmed(t)
	must(t, r.KillNode(p))
	put(t, r, "put through the new node", etcdClient(t, asK3s(t, r, p), r.ClientURL(standby)))
	must(t, r.StartAll(ctx))
	r.waitArmed(t)
}

// An operator renews the CA under load: only holders of stolen keys notice.
func TestAuthority_RenewedOnDemand(t *testing.T) {
	scenario(t, func(t *testing.T, r *rig, l *load) {
		old, before := r.authority(t, cluster.A), r.secrets(t, cluster.A)
		out, err := exec.CommandContext(t.Context(), shared.binaries.Shimctl, "--socket", r.SocketPath(cluster.A),
			"certificates", "renew").CombinedOutput()
		if err != nil || !strings.Contains(string(out), "has a new certificate authority") {
			t.Fatalf("%v: %s", err, out)
		}
		a, b := r.authority(t, cluster.A), r.authority(t, cluster.B)
		if !a.Equal(b) || !a.Supersedes(old) {
			t.Error("the data nodes don't have the same new CA")
		}
		if r.secrets(t, cluster.A) != before || r.secrets(t, cluster.B) != before {
			t.Error("the renewal has changed PostgreSQL's passwords")
		}
		for _, node := range cluster.Nodes { // which they load after a restart
			must(t, r.KillNode(node))
			r.start(t, node)
			r.waitArmed(t)
		}
	})
}

// endOldWithin is how long connections from before a renewal may stay open, on a busy machine.
const endOldWithin = time.Minute

// An attacker has copied the disks, and is connected with the keys on them. After a renewal these
// are useless, both for open connections and with the members' new certificates, which are public.
// Meanwhile, k3s gets no errors on either node.
func TestRenewal_LocksOutCopiedKeys(t *testing.T) {
	t.Parallel()
	testenv.Cluster(t, "cluster-test")
	r, ctx := ownCluster(t, func(o *cluster.Options) { o.Certificates = true })
	p := r.primary(t)
	keys := r.privateKeys(t)

	// The thief watches all keys as k3s, and is connected to the primary as the standby.
	k3s := clientcerts.In(r.DataDir(p))
	copied, err := tls.LoadX509KeyPair(k3s.Cert(), k3s.Key())
	must(t, err)
	conf := asK3s(t, r, p)
	conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &copied, nil }
	thief, err := grpc.NewClient(fmt.Sprintf("127.0.0.1:%d", r.ClientPort(p)),
		grpc.WithTransportCredentials(credentials.NewTLS(conf)))
	must(t, err)
	defer thief.Close()
	stream, err := etcdserverpb.NewWatchClient(thief).Watch(ctx)
	must(t, err)
	must(t, stream.Send(&etcdserverpb.WatchRequest{RequestUnion: &etcdserverpb.WatchRequest_CreateRequest{
		CreateRequest: &etcdserverpb.WatchCreateRequest{Key: []byte("/"), RangeEnd: []byte("0")}}}))
	_, err = stream.Recv()
	must(t, err)
	standby := cluster.Other(p)
	peer := r.dialAsPeer(t, p)
	peer.Connect()
	r.eventually(t, "the thief is connected as the standby", func(context.Context) error {
		if s := peer.GetState(); s != connectivity.Ready {
			return errors.New(s.String())
		}
		return nil
	})

	var askers []*asker
	var working sync.WaitGroup
	asking, stop := context.WithCancel(ctx)
	defer stop()
	for _, node := range cluster.DataNodes {
		a := &asker{client: etcdClient(t, asK3s(t, r, node), r.ClientURL(node)), prefix: "/renewal/" + node + "/"}
		askers = append(askers, a)
		ready := make(chan struct{})
		go a.watch(ctx, ready)
		<-ready
		working.Go(func() { a.ask(asking) })
	}
	out, err := exec.CommandContext(ctx, shared.binaries.Shimctl, "--socket", r.SocketPath(standby), "certificates",
		"renew").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	began, ended := time.Now(), make(chan error, 1)
	go func() {
		var err error
		for err == nil {
			_, err = stream.Recv()
		}
		ended <- err
	}()
	select {
	case <-ended:
	case <-time.After(endOldWithin):
		t.Fatal("the thief still watches all keys")
	}
	if _, err := etcdserverpb.NewKVClient(thief).Range(ctx, &etcdserverpb.RangeRequest{Key: []byte("/")}); err == nil {
		t.Error("the thief still reads keys")
	}
	if s := peer.GetState(); s == connectivity.Ready {
		t.Error("the thief is still connected as the standby")
	}
	t.Logf("the thief was locked out after %s", time.Since(began).Round(time.Second))
	for file, key := range r.privateKeys(t) {
		if key == keys[file] {
			t.Errorf("%s has the old key", file)
		}
	}
	stop()
	working.Wait()
	for _, a := range askers {
		r.eventually(t, "all events are seen", func(context.Context) error {
			if seen, want := a.watched.Load(), a.asked.Load(); seen < want {
				return fmt.Errorf("%d of %d", seen, want)
			}
			return nil
		})
		t.Logf("%s: %d writes and as many reads", a.prefix, a.asked.Load())
		for _, e := range a.errors {
			t.Errorf("%s: %s", a.prefix, e)
		}
	}
}

// privateKeys returns the keys of all members and of the k3s on their hosts, by file.
func (r *rig) privateKeys(t *testing.T) map[string]string {
	t.Helper()
	// the directory is named after the cluster ID
	files, err := filepath.Glob(filepath.Join(r.DataDir(cluster.Witness), "*", "tls", "member.pem"))
	if err != nil || len(files) != 1 {
		t.Fatalf("the witness has %q, %v", files, err)
	}
	for _, node := range cluster.DataNodes {
		files = append(files, filepath.Join(member.CertificatesDir(r.DataDir(node)), "member.pem"),
			clientcerts.In(r.DataDir(node)).Key())
	}
	keys := map[string]string{}
	for _, file := range files {
		b, err := os.ReadFile(file)
		must(t, err)
		key, _ := pem.Decode(b)
		keys[file] = string(key.Bytes)
	}
	return keys
}

// The servers' files are those of an unfinished rotation, whose next passwords the databases already have.
func TestPasswords_UnfinishedRotationSurvivesFailover(t *testing.T) {
	scenario(t, func(t *testing.T, r *rig, l *load) {
		primary := r.primary(t)
		standby := cluster.Other(primary)
		next, both := r.secrets(t, primary), postgres.NewSecrets()
		both.Kine, both.Next = next.Kine, &next
		file, err := json.Marshal(both)
		must(t, err)

		must(t, r.KillNode(standby))
		must(t, passwords.SaveEncoded(r.DataDir(standby), file))
		r.start(t, standby)
		r.waitArmed(t)

		must(t, r.KillNode(primary))
		must(t, passwords.SaveEncoded(r.DataDir(primary), file))
		l.waitPrimaryIs(t, standby)
		r.start(t, primary)
		r.waitArmed(t)
	})
}
