package enroll

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kineshim/enroll/passwords"
	"kineshim/internal/config"
	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/raftwitness/member"
)

func TestJoin_KeepsUnreadableIdentity(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "identity.json"), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	e := member.Enrolment{Identity: member.Identity{Name: "b", Role: record.Data}, Secrets: []byte("{}")}
	if err := (Options{}).applyEnrolment(config.Node{Name: "b", DataDir: dir}, "b.json", e, io.Discard); err == nil ||
		!strings.Contains(err.Error(), "move it aside") {
		t.Errorf("%v", err)
	}
	if all, err := os.ReadDir(dir); err != nil || len(all) != 1 {
		t.Errorf("something was written: %v, %v", all, err)
	}
}

// The cluster changes the passwords soon after a server was replaced. With the old ones, the
// server's PostgreSQL would not start any more.
func TestJoin_RepeatKeepsPasswords(t *testing.T) {
	dir := t.TempDir()
	ids := member.Found("a", time.Second, []member.Peer{
		{Name: "a", Role: record.Data, Raft: "a:1"},
		{Name: "b", Role: record.Data, Raft: "b:1"},
		{Name: "w", Role: record.Witness, Raft: "w:1"},
	})
	authority, err := pki.NewAuthority(ids[1].ClusterID, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	e, err := ids[1].Enrolment(authority, time.Hour)
	if err == nil {
		e.Secrets, err = passwords.Generate()
	}
	if err != nil {
		t.Fatal(err)
	}
	cfg := config.Node{Name: "b", DataDir: dir}
	if err := (Options{}).applyEnrolment(cfg, "b.json", e, io.Discard); err != nil {
		t.Fatal(err)
	}
	stored, err := passwords.Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	if e.Secrets, err = passwords.Generate(); err != nil {
		t.Fatal(err)
	}
	if err := (Options{}).applyEnrolment(cfg, "b.json", e, io.Discard); err != nil {
		t.Fatal(err)
	}
	if got, err := passwords.Load(dir); err != nil || got != stored {
		t.Errorf("the passwords were replaced: %v", err)
	}
}

func TestControlAddresses_RequireControlListen(t *testing.T) {
	if _, err := controlAddresses(config.Node{}); err == nil || !strings.Contains(err.Error(), "control_listen") {
		t.Errorf("without control_listen: %v", err)
	}
}
