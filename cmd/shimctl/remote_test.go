package main

import (
	"encoding/json"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/grpc"

	"kineshim/cmd/shimctl/internal/client"
	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/pki"
	"kineshim/internal/pki/grpctls"
	"kineshim/internal/record"
	"kineshim/proto"
	"kineshim/raftwitness/member"
)

// afar is a node that serves remote operators on loopback.
type afar struct {
	authority *pki.Authority
	cluster   string
	address   string
}

func startAfar(t *testing.T, role record.Role, c *FakeNode) *afar {
	t.Helper()
	a := &afar{cluster: member.NewClusterID()}
	var err error
	if a.authority, err = pki.NewAuthority(a.cluster, time.Now()); err != nil {
		t.Fatal(err)
	}
	id, dir := member.Identity{ClusterID: a.cluster, Name: "a", ServerID: "a-1", Role: role}, t.TempDir()
	e, err := id.Enrolment(a.authority, time.Hour)
	if err == nil {
		err = e.Certificates.Save(member.CertificatesDir(dir))
	}
	if err != nil {
		t.Fatal(err)
	}
	credentials, err := id.LoadCredentials(dir)
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer(grpc.Creds(grpctls.Credentials(credentials.Server(func(pki.ID) error { return nil }))))
	proto.RegisterControlServer(s, c)
	go s.Serve(ln)
	t.Cleanup(s.Stop)
	a.address = ln.Addr().String()
	return a
}

// pass writes an operator's credentials file.
func (a *afar) pass(t *testing.T, lifetime time.Duration, began time.Time, nodes ...string) string {
	t.Helper()
	p, err := a.authority.IssueOperatorCredentials(pki.ID{Cluster: a.cluster, Role: pki.Viewer, Server: "alice"},
		nodes, lifetime, began)
	if err != nil {
		t.Fatal(err)
	}
	text, err := json.Marshal(p)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "alice.json")
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestRemote_ConnectsWithCredentials(t *testing.T) {
	a := startAfar(t, record.Data, &FakeNode{OnStatus: Always(Paired())})
	file := a.pass(t, time.Hour, time.Now(), "127.0.0.1:1", a.address)
	shimctl.Invoke(t, nil, "", "--credentials", file, "status").Expect(t, exitcode.OK, "is the primary")
	t.Setenv(client.CredentialsEnv, file)
	shimctl.Invoke(t, nil, "", "status").Expect(t, exitcode.OK, "is the primary")
	shimctl.Invoke(t, nil, "", "--node", "127.0.0.1:1", "status").Expect(t, exitcode.Failed, "stderr: connection refused",
		"stderr: control_listen")
	shimctl.Invoke(t, nil, "", "snapshot", "save", filepath.Join(t.TempDir(), "s")).Expect(t, exitcode.Unsafe,
		"stderr: on the node itself")
}

func TestRemote_UnusableCredentials(t *testing.T) {
	a := startAfar(t, record.Data, &FakeNode{OnStatus: Always(Paired())})
	ended := a.pass(t, time.Hour, time.Now().Add(-2*time.Hour), a.address)
	shimctl.Invoke(t, nil, "", "--credentials", ended, "status").Expect(t, exitcode.Failed,
		"stderr: certificate of alice expired on")
	other := startAfar(t, record.Data, &FakeNode{}).pass(t, time.Hour, time.Now(), a.address)
	shimctl.Invoke(t, nil, "", "--credentials", other, "status").Expect(t, exitcode.Failed,
		"stderr: not from this cluster's CA")
	witness := startAfar(t, record.Witness, &FakeNode{})
	shimctl.Invoke(t, nil, "", "--credentials", witness.pass(t, time.Hour, time.Now(), witness.address),
		"status").Expect(t, exitcode.Failed, "stderr: not a data node")
	shimctl.Invoke(t, nil, "", "--credentials", filepath.Join(t.TempDir(), "none"), "status").Expect(t,
		exitcode.Failed, "stderr: read the credentials")
	shimctl.Invoke(t, nil, "", "--node", a.address, "status").Expect(t, exitcode.Usage,
		"stderr: --node needs --credentials")
	shimctl.Invoke(t, nil, "", "--socket", "x", "--credentials", ended, "status").Expect(t, exitcode.Usage,
		"stderr: use either --socket")
}

// An expired certificate must not make a script report a backup as invalid.
func TestRemote_LocalCommandsIgnoreExpiredCredentials(t *testing.T) {
	a := startAfar(t, record.Data, &FakeNode{OnStatus: Always(Paired())})
	t.Setenv(client.CredentialsEnv, a.pass(t, time.Hour, time.Now().Add(-2*time.Hour), a.address))
	shimctl.Invoke(t, nil, "", "snapshot", "status", SnapshotFile(t, SnapshotOf(t, 1, false))).Expect(t, exitcode.OK,
		"is valid")
	shimctl.Invoke(t, nil, "", "doctor", "--config", "/none.yaml").Expect(t, exitcode.Failed, "there is no /none.yaml")
	shimctl.Invoke(t, nil, "", "status").Expect(t, exitcode.Failed, "stderr: certificate of alice expired on")
}

// With remote credentials, doctor still checks this machine.
func TestDoctor_IgnoresRemoteCredentials(t *testing.T) {
	dir := SocketDir(t)
	path := filepath.Join(dir, "kineshim.yaml")
	s := Serve(t, &FakeNode{OnStatus: Always(Paired())})
	if err := os.WriteFile(path, []byte("node: a\ndata_dir: "+dir+"\ncontrol_socket: "+s+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	far := startAfar(t, record.Data, &FakeNode{OnStatus: Always(Orphaned())})
	t.Setenv(client.CredentialsEnv, far.pass(t, time.Hour, time.Now(), far.address))
	shimctl.Invoke(t, nil, "", "doctor", "--wide", "--config", path).Expect(t, exitcode.Failed,
		"a is the primary. Automatic failover is armed")
}
