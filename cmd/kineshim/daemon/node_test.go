package daemon

import (
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"kineshim/enroll/passwords"
	"kineshim/internal/config"
	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/raftwitness/member"
	"kineshim/testkit/pgtest/pgbin"
)

// The datastore must not depend on a file that only another application needs.
func TestNewNode_ToleratesMissingApplicationCertificate(t *testing.T) {
	pgbin.Require(t)
	data := t.TempDir()
	ids := member.Found("a", config.DefaultHeartbeatTimeout, []member.Peer{
		{Name: "a", Role: record.Data, Raft: "127.0.0.1:1"},
		{Name: "b", Role: record.Data, Raft: "127.0.0.1:4"},
		{Name: "w", Role: record.Witness, Raft: "127.0.0.1:7"},
	})
	authority, err := pki.NewAuthority(ids[0].ClusterID, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	e, err := ids[0].Enrolment(authority, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	secrets, err := passwords.Generate()
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(e.Save(data), passwords.SaveEncoded(data, secrets)); err != nil {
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
	n, err := newNode(t.Context(), &File{Path: "a.yaml", Config: cfg}, ids[0], nil, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if awaitApplicationTLS(n.cfg, n.log) == nil {
		t.Error("applications would connect in plain text")
	}
}
