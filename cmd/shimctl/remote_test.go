package main

import (
	"encoding/json"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/grpc"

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

func startAfar(t *testing.T, role record.Role, c *control) *afar {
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
	a := startAfar(t, record.Data, &control{status: always(paired())})
	file := a.pass(t, time.Hour, time.Now(), "127.0.0.1:1", a.address)
	invoke(t, nil, "", "--credentials", file, "status").expect(t, exitFine, "is the primary")
	t.Setenv(credentialsEnv, file)
	invoke(t, nil, "", "status").expect(t, exitFine, "is the primary")
	invoke(t, nil, "", "--node", "127.0.0.1:1", "status").expect(t, exitFailed, "stderr: connection refused",
		"stderr: control_listen")
	invoke(t, nil, "", "snapshot", "save", filepath.Join(t.TempDir(), "s")).expect(t, exitUnsafe,
		"stderr: on the node itself")
}

func TestRemote_UnusableCredentials(t *testing.T) {
	a := startAfar(t, record.Data, &control{status: always(paired())})
	ended := a.pass(t, time.Hour, time.Now().Add(-2*time.Hour), a.address)
	invoke(t, nil, "", "--credentials", ended, "status").expect(t, exitFailed, "stderr: certificate of alice expired on")
	other := startAfar(t, record.Data, &control{}).pass(t, time.Hour, time.Now(), a.address)
	invoke(t, nil, "", "--credentials", other, "status").expect(t, exitFailed, "stderr: not from this cluster's CA")
	witness := startAfar(t, record.Witness, &control{})
	invoke(t, nil, "", "--credentials", witness.pass(t, time.Hour, time.Now(), witness.address),
		"status").expect(t, exitFailed, "stderr: not a data node")
	invoke(t, nil, "", "--credentials", filepath.Join(t.TempDir(), "none"), "status").expect(t,
		exitFailed, "stderr: read the credentials")
	invoke(t, nil, "", "--node", a.address, "status").expect(t, exitUsage, "stderr: --node needs --credentials")
	invoke(t, nil, "", "--socket", "x", "--credentials", ended, "status").expect(t, exitUsage,
		"stderr: use either --socket")
}

// An expired certificate must not make a script report a backup as invalid.
func TestRemote_LocalCommandsIgnoreExpiredCredentials(t *testing.T) {
	a := startAfar(t, record.Data, &control{status: always(paired())})
	t.Setenv(credentialsEnv, a.pass(t, time.Hour, time.Now().Add(-2*time.Hour), a.address))
	invoke(t, nil, "", "snapshot", "status", snapshotFile(t, snapshotOf(t, 1, false))).expect(t, exitFine, "is valid")
	invoke(t, nil, "", "doctor", "--config", "/none.yaml").expect(t, exitFailed, "there is no /none.yaml")
	invoke(t, nil, "", "status").expect(t, exitFailed, "stderr: certificate of alice expired on")
}

// With remote credentials, doctor still checks this machine.
func TestDoctor_IgnoresRemoteCredentials(t *testing.T) {
	dir := socketDir(t)
	path := filepath.Join(dir, "kineshim.yaml")
	s := serve(t, &control{status: always(paired())})
	if err := os.WriteFile(path, []byte("node: a\ndata_dir: "+dir+"\ncontrol_socket: "+s+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	far := startAfar(t, record.Data, &control{status: always(orphaned())})
	t.Setenv(credentialsEnv, far.pass(t, time.Hour, time.Now(), far.address))
	invoke(t, nil, "", "doctor", "--config", path).expect(t, exitFailed, "a is the primary. Automatic failover is armed")
}
