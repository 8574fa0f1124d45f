package certs

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/raftwitness/member"
)

// k3s reads the endpoint's CA only at startup, so that CA must survive whatever happens to the
// node. So must the next CA of a renewal in progress.
func TestLoad_KeepsCAsAfterServeAlone(t *testing.T) {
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
	s, err := Load(cfg, id, slog.New(slog.DiscardHandler))
	must(err)
	must(s.Credentials.Trust(second.DER()))
	must(pki.KeepEndpointAuthority(dir, first))
	must(second.Install(dir))
	must(s.authorities.load(dir))
	must(s.Credentials.Renew(func(request []byte) ([]byte, error) { return s.SignMemberRequest(id.Subject(), request) }))
	must(s.Credentials.TrustNewestOnly())
	must(third.SaveAsNext(dir))
	must(s.Credentials.Trust(third.DER()))
	before, err := pki.LoadClientAuthorities(dir)
	must(err)

	id.ServerID = "a-2" // by serve --alone
	s, err = Load(cfg, id, slog.New(slog.DiscardHandler))
	must(err)
	if got := s.Credentials.ID().Server; got != "a-2" {
		t.Errorf("the certificate is that of %s", got)
	}
	after, err := pki.LoadClientAuthorities(dir)
	must(err)
	if !after.Endpoint.Equal(before.Endpoint) {
		t.Error("the etcd endpoint has another authority: k3s refuses it")
	}
	if after.Next == nil || !after.Next.Equal(before.Next) {
		t.Error("the next authority is gone, and the renewal can't continue")
	}
	if !after.Clients.Equal(before.Clients) {
		t.Error("clients have another authority")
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
	s, err := Load(cfg, id, slog.New(slog.DiscardHandler))
	must(err)
	endpoint, err := first.Clients()
	must(err)

	for _, role := range []record.Role{record.Witness, record.Data} {
		newcomer, data := member.Identity{ClusterID: "c", Name: "n", ServerID: "n-1", Role: role}, t.TempDir()
		e, err := s.Enroll(newcomer, nil)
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
