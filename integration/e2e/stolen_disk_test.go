package e2e

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/pki"
	"kineshim/internal/pki/clientcerts"
	"kineshim/internal/pki/grpctls"
	"kineshim/postgres"
	pb "kineshim/proto"
	"kineshim/raftwitness/member"
	"kineshim/testkit/testenv"
)

// A server is stolen while its disk has two CAs for the endpoint. After the manual's steps, no key on that disk
// completes a handshake with the others or with their etcd client, and neither does a certificate that it signs.
func TestStolenDisk_NothingIsTrusted(t *testing.T) {
	t.Parallel()
	testenv.Cluster(t, "cluster-test")
	remoteAddrs := map[string]string{}
	r, ctx := ownCluster(t, func(o *cluster.Options) {
		o.Certificates, o.Extra = true, map[string]string{}
		for _, node := range cluster.DataNodes {
			remoteAddrs[node] = fmt.Sprintf("127.0.0.1:%d", testenv.Port(t))
			o.Extra[node] = "control_listen: " + remoteAddrs[node] + "\n"
		}
	})
	r.remoteAddrs = remoteAddrs
	survivor := r.primary(t)
	stolen := cluster.Other(survivor)

	// The client is connected throughout, and systemd doesn't know it.
	client := asK3s(t, r, survivor)
	running := etcdClient(t, client, r.ClientURL(survivor))
	put(t, r, "put before", running)
	must(t, prints(r.shimctlCommand(ctx, survivor, "certificates", "renew"), 0, "restarted twice"))
	r.reports(t, survivor, cluster.Failing(healthcode.RestartNeeded, survivor))
	r.waitArmed(t)

	thief := newIntruder(t, r)
	var err error
	thief.a, err = member.LoadIdentity(r.DataDir(survivor))
	must(t, err)
	disk := pairsOn(t, r.DataDir(stolen))
	accepted := func() map[string][]string {
		thief.b, err = member.LoadIdentity(r.DataDir(stolen)) // after the join, the successor's
		must(t, err)
		return thief.acceptedBy(disk, survivor, client)
	}

	before := accepted()
	t.Logf("the disk has %q, and these accept them: %q", slices.Sorted(maps.Keys(disk)), before)
	for _, verifier := range []string{
		"peer", "Raft", "the witness's Raft", "PostgreSQL", "the operators' port", "the etcd endpoint", "k3s",
	} {
		if len(before[verifier]) == 0 {
			t.Fatalf("%s accepts nothing even before the theft", verifier)
		}
	}

	must(t, r.KillNode(stolen))
	must(t, cluster.Empty(r.DataDir(stolen)))
	r.replaceWithToken(t, survivor, stolen, "node", "replace", stolen)
	r.waitArmed(t)

	for _, isLast := range []bool{false, true} {
		r.eventually(t, "the CA file is ready for the next restart", func(ctx context.Context) error {
			// The new server has no clients, but would wait minutes for them.
			if err := r.shimctlCommand(ctx, stolen, "certificates", "confirm").Run(); err != nil {
				return err
			}
			return listsNewCA(t, r, survivor, isLast)
		})
		r.reports(t, survivor, cluster.Failing(healthcode.RestartNeeded, survivor))
		put(t, r, "put before the restart", etcdClient(t, client, r.ClientURL(stolen)))
		isTrusted := func(cert tls.Certificate) bool { return handshakeWith(t, cert, client) == nil }
		if !slices.ContainsFunc(slices.Collect(maps.Values(thief.usable(disk))), isTrusted) {
			t.Error("the status asks for a restart, although the client trusts nothing on the disk")
		}

		running.Close()
		client = asK3s(t, r, survivor)
		running = etcdClient(t, client, r.ClientURL(survivor))
		put(t, r, "put after the restart", running)
		must(t, prints(r.shimctlCommand(ctx, survivor, "certificates", "confirm"), 0, "Confirmed"))
	}

	r.reports(t, survivor, cluster.Passing(healthcode.RestartNeeded, survivor))
	if after := accepted(); len(after) > 0 {
		t.Errorf("these still accept what the disk has: %q", after)
	}
	put(t, r, "put at the end", etcdClient(t, client, r.ClientURL(survivor)))
}

// listsNewCA returns nil if the node's CA file has its newest CA, either alone or beside others.
func listsNewCA(t *testing.T, r *rig, node string, alone bool) error {
	newest, err := r.authority(t, node).Clients()
	must(t, err)
	file, err := os.ReadFile(clientcerts.In(r.DataDir(node)).CA())
	must(t, err)

	if !bytes.Contains(file, newest.PEM()) || bytes.Equal(file, newest.PEM()) != alone {
		return fmt.Errorf("it has %d CAs", bytes.Count(file, []byte("BEGIN")))
	}
	return nil
}

// pairsOn returns each private key below dir with each certificate that it belongs to, by their files.
func pairsOn(t *testing.T, dir string) map[string]pki.Pair {
	t.Helper()
	keys, certs := map[*ecdsa.PrivateKey]string{}, map[*x509.Certificate]string{}
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		text, err := os.ReadFile(filepath.Join(dir, name))
		if os.IsNotExist(err) { // PostgreSQL is running
			return nil
		}
		if !bytes.Contains(text, []byte("-----BEGIN")) {
			return err
		}

		// JSON and YAML may have PEM within a string.
		text = bytes.ReplaceAll(text, []byte(`\n`), []byte("\n"))
		text = bytes.ReplaceAll(text, []byte("-----BEGIN"), []byte("\n-----BEGIN"))
		for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
			if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
				certs[cert] = name
				continue
			}
			key, err := pki.DecodeKey(pem.EncodeToMemory(block))
			if err != nil {
				return fmt.Errorf("%s has an unknown %s: %w", name, block.Type, err)
			}
			keys[key] = name
		}
		return err
	}))

	pairs := map[string]pki.Pair{}
	for key, keyFile := range keys {
		encoded, err := pki.EncodeKey(key)
		must(t, err)
		var tried []*x509.Certificate // several files may have the same one
		for cert, certFile := range certs {
			if key.PublicKey.Equal(cert.PublicKey) && !slices.ContainsFunc(tried, cert.Equal) {
				tried = append(tried, cert)
				pairs[keyFile+" with "+certFile] = pki.Pair{
					Key: encoded, Cert: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw}),
				}
			}
		}
		if len(tried) == 0 {
			t.Errorf("%s has a key without a certificate, which this test can't try", keyFile)
		}
	}
	return pairs
}

// usable returns the pairs as they are, and every kind of certificate that the CAs among them can issue.
func (x *intruder) usable(disk map[string]pki.Pair) map[string]tls.Certificate {
	all := map[string]tls.Certificate{}
	add := func(name string, p pki.Pair, err error) {
		must(x.t, err)
		all[name], err = tls.X509KeyPair(p.Cert, p.Key)
		must(x.t, err)
	}

	for name, pair := range disk {
		add(name, pair, nil)
		stored, err := pki.DecodeAuthority(slices.Concat(pair.Key, pair.Cert))
		if err != nil { // it is no CA
			continue
		}
		derived, err := stored.Clients()
		must(x.t, err)

		for name, ca := range map[string]*pki.Authority{name: stored, "the CA derived from " + name: derived} {
			for _, role := range []pki.Role{pki.Data, pki.Replication, pki.Operator} {
				id := pki.ID{Cluster: x.b.ClusterID, Role: role, Server: x.b.ServerID}
				p, err := ca.ClientPair(postgres.ReplicationRole, id, time.Hour, time.Now())
				add(fmt.Sprintf("%s, for %s", name, role), p, err)
			}
			for _, subject := range []pki.CertificateSubject{
				{Name: clientcerts.User}, {Name: "the endpoint", Hosts: []string{"127.0.0.1"}},
			} {
				p, err := ca.RenewPair(pki.Pair{}, subject, time.Hour, time.Now())
				add(name+", for "+subject.Name, p, err)
			}
		}
	}
	return all
}

// acceptedBy returns what each verifier accepts of the disk. k3s is the configuration of the node's etcd client.
func (x *intruder) acceptedBy(disk map[string]pki.Pair, node string, k3s *tls.Config) map[string][]string {
	ports, accepted := x.r.Ports(node), map[string][]string{}
	at := func(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

	for name, cert := range x.usable(disk) {
		config := &tls.Config{InsecureSkipVerify: true, ServerName: pki.ServerName(x.b.ClusterID),
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }}
		for verifier, err := range map[string]error{
			"peer":                x.peer(at(ports.Peer), config),
			"Raft":                x.raft(at(ports.Raft), config),
			"the witness's Raft":  x.raft(at(x.r.Ports(cluster.Witness).Raft), config),
			"PostgreSQL":          x.postgres(at(ports.Postgres), config),
			"the operators' port": x.status(x.r.remoteAddrs[node], config),
			"the etcd endpoint":   getVersion(at(ports.Client), config),
			"k3s":                 handshakeWith(x.t, cert, k3s),
		} {
			if err == nil {
				accepted[verifier] = append(accepted[verifier], name)
			}
		}
	}
	return accepted
}

// status asks for the status as a remote operator.
func (x *intruder) status(address string, config *tls.Config) error {
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(grpctls.Credentials(config.Clone())))
	must(x.t, err)
	defer conn.Close()

	ctx, cancel := context.WithTimeout(x.t.Context(), connectTimeout)
	defer cancel()
	_, err = pb.NewControlClient(conn).Status(ctx, &pb.StatusRequest{})
	return err
}

// getVersion needs a response, because a TLS 1.3 client learns of its rejection only after the handshake.
func getVersion(address string, config *tls.Config) error {
	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: connectTimeout}, "tcp", address, config)
	if err != nil {
		return err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(connectTimeout))

	if _, err := fmt.Fprint(conn, "GET /version HTTP/1.0\r\n\r\n"); err != nil {
		return err
	}
	_, err = conn.Read(make([]byte, 1))
	return err
}

// handshakeWith returns the client's error at a server that presents the certificate.
func handshakeWith(t *testing.T, cert tls.Certificate, client *tls.Config) error {
	ln, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{cert}})
	must(t, err)
	defer ln.Close()
	go func() {
		if conn, err := ln.Accept(); err == nil {
			_ = conn.(*tls.Conn).Handshake() // the client decides
			conn.Close()
		}
	}()

	conn, err := tls.Dial("tcp", ln.Addr().String(), client)
	if err != nil {
		return err
	}
	return conn.Close()
}
