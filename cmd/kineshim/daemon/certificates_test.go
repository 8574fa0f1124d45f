package daemon

import (
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"kineshim/cmd/kineshim/enrol"
	"kineshim/failover/postgres"
	"kineshim/internal/config"
	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/raftwitness/member"
)

// k3s reads the endpoint's authority only when it starts. So whatever becomes of the node, that
// authority must stay, as must one that a renewal has begun with.
func TestNodeThatGoesOnAloneKeepsItsAuthorities(t *testing.T) {
	data := t.TempDir()
	dir := member.CertificatesDir(data)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	id := member.Identity{ClusterID: "c", Name: "a", ServerID: "a-1", Role: record.Data}
	cfg := config.Node{
		Name: "a", DataDir: data, CertificateLifetime: time.Hour,
		Members: map[string]config.Member{"a": {Raft: "127.0.0.1:1", Peer: "127.0.0.1:2", Postgres: "127.0.0.1:3"}},
	}
	first, err := pki.NewAuthority(id.ClusterID, time.Now())
	must(err)
	e, err := id.Enrolment(first, time.Hour)
	must(err)
	must(e.Certificates.Save(dir))

	// The cluster has renewed its authority once, and is about to do so again.
	second, err := first.Successor(id.ClusterID, time.Now())
	must(err)
	third, err := second.Successor(id.ClusterID, time.Now())
	must(err)
	s, err := loadCertificates(cfg, id, slog.New(slog.DiscardHandler))
	must(err)
	must(s.credentials.Trust(second.DER()))
	must(pki.KeepEndpointAuthority(dir, first))
	must(second.Install(dir))
	must(s.authorities.load(dir))
	must(s.credentials.Renew(func(request []byte) ([]byte, error) { return s.signMemberRequest(id.Subject(), request) }))
	must(s.credentials.TrustNewestOnly())
	must(third.SaveAsNext(dir))
	must(s.credentials.Trust(third.DER()))
	before, err := pki.LoadClientAuthorities(dir)
	must(err)

	id.ServerID = "a-2" // by serve --alone
	s, err = loadCertificates(cfg, id, slog.New(slog.DiscardHandler))
	must(err)
	if got := s.credentials.ID().Server; got != "a-2" {
		t.Errorf("the certificate is that of %s", got)
	}
	after, err := pki.LoadClientAuthorities(dir)
	must(err)
	if !after.Endpoint.Equal(before.Endpoint) {
		t.Error("the etcd endpoint has another authority: k3s refuses it")
	}
	if after.Next == nil || !after.Next.Equal(before.Next) {
		t.Error("the next authority is gone, and the renewal can't go on")
	}
	if !after.Clients.Equal(before.Clients) {
		t.Error("clients have another authority")
	}
}

// The datastore must not depend on a file that only another application needs.
func TestNodeStartsWithoutTheCertificateForApplications(t *testing.T) {
	data := t.TempDir()
	ids := member.Found("a", config.DefaultHeartbeatTimeout, []member.Peer{
		{Member: record.Member{Name: "a", Role: record.Data}, Raft: "127.0.0.1:1"}, {Member: record.Member{Name: "b", Role: record.Data}, Raft: "127.0.0.1:4"},
		{Member: record.Member{Name: "w", Role: record.Witness}, Raft: "127.0.0.1:7"},
	})
	authority, err := pki.NewAuthority(ids[0].ClusterID, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	e, err := ids[0].Enrolment(authority, time.Hour)
	if err := errors.Join(err, e.Save(data), enrol.SaveSecrets(data, postgres.NewSecrets())); err != nil {
		t.Fatal(err)
	}
	cfg, err := config.ParseNode("a.yaml", fmt.Appendf(nil, `
node: a
data_dir: %[1]s
accept_plain_text: true
client_listen: http://127.0.0.1:2379
members:
  a: {raft: 127.0.0.1:1, peer: 127.0.0.1:2, postgres: 127.0.0.1:3}
  b: {raft: 127.0.0.1:4, peer: 127.0.0.1:5, postgres: 127.0.0.1:6}
  w: {raft: 127.0.0.1:7}
applications:
  listen: ["127.0.0.1:5432"]
  cert_file: %[1]s/none.crt
  key_file: %[1]s/none.key
  databases: [{name: shop, password_file: %[1]s/none}]
`, data))
	if err != nil {
		t.Fatal(err)
	}
	n, err := newNode(t.Context(), "a.yaml", cfg, ids[0], nil, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if n.applicationTLS == nil {
		t.Error("applications would connect in plain text")
	}
}

// A renewal doesn't wait for a member that has never connected, so it may complete before the
// member joins.
func TestEnroll_OutlastsRenewalInProgress(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	id := member.Identity{ClusterID: "c", Name: "a", ServerID: "a-1", Role: record.Data}
	cfg := config.Node{
		Name: "a", DataDir: t.TempDir(), CertificateLifetime: time.Hour,
		Members: map[string]config.Member{"a": {Postgres: "127.0.0.1:3"}},
	}
	dir := member.CertificatesDir(cfg.DataDir)
	first, err := pki.NewAuthority(id.ClusterID, time.Now())
	must(err)
	next, err := first.Successor(id.ClusterID, time.Now())
	must(err)
	own, err := id.Enrolment(first, time.Hour)
	must(errors.Join(err, own.Certificates.Save(dir), next.SaveAsNext(dir)))
	s, err := loadCertificates(cfg, id, slog.New(slog.DiscardHandler))
	must(err)
	endpoint, err := first.Clients()
	must(err)

	for _, role := range []record.Role{record.Witness, record.Data} {
		newcomer, data := member.Identity{ClusterID: "c", Name: "n", ServerID: "n-1", Role: role}, t.TempDir()
		e, err := s.enroll(newcomer)
		must(errors.Join(err, e.Certificates.Save(member.CertificatesDir(data))))
		credentials, err := newcomer.LoadCredentials(data)
		must(err)
		if e.Certificates.CA != string(next.PEM()) || !credentials.Renewing() {
			t.Errorf("%s: want a certificate from the new authority, and trust in both", role)
		}
		if role == record.Data {
			clients, err := pki.LoadClientAuthorities(member.CertificatesDir(data))
			must(err)
			if !clients.Endpoint.Equal(endpoint) {
				t.Error("its etcd endpoint has another authority: k3s refuses it")
			}
		}
	}
}
