// Package votertest has test helpers for raftwitness and its subpackages.
package votertest

import (
	"context"
	"log/slog"
	"os"
	"slices"
	"testing"
	"time"

	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/raftwitness/member"
)

// Names are the voters of a test cluster: two data nodes and a witness.
var Names = []string{"a", "b", "w"}

const (
	// Promise is the heartbeat timeout of most test clusters: long enough for a busy machine with
	// slow disks to keep a leader, and short enough for many elections a minute.
	Promise = 300 * time.Millisecond
	// Patience is the timeout for expected events. It allows for a very slow machine.
	Patience = time.Minute
)

// Steadily fails the test if ok returns false before d has passed.
func Steadily(t *testing.T, what string, d time.Duration, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Millisecond) {
		if !ok() {
			t.Fatalf("%s: did not hold for %v", what, d)
		}
	}
}

// Log discards what voters log, unless RAFTWITNESS_TEST_LOG is set. It writes to standard error
// rather than to the test, which may have ended before the last line.
func Log(name string) *slog.Logger {
	if os.Getenv("RAFTWITNESS_TEST_LOG") == "" {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug})).With("voter", name)
}

// Identities creates the identities of a new cluster. address has the Raft address of each voter.
func Identities(promise time.Duration, address map[string]string) map[string]member.Identity {
	var peers []member.Peer
	for _, name := range Names {
		role := record.Data
		if name == "w" {
			role = record.Witness
		}
		peers = append(peers, member.Peer{Name: name, Role: role, Raft: address[name]})
	}
	ids := map[string]member.Identity{}
	for _, id := range member.Found("a", promise, peers) {
		ids[id.Name] = id
	}
	return ids
}

// MakeRemote turns the witness of a new cluster into a remote one.
func MakeRemote(ids map[string]member.Identity) {
	witness := ids["w"]
	witness.ServerID = member.NewRemoteServerID("w")
	ids["w"] = witness

	for _, id := range ids {
		id.Peers[slices.Index(Names, "w")].ServerID = witness.ServerID
	}
}

// MemoryDir creates a directory in memory, if the machine has such a file system. Virtual time
// stops during a slow fsync, but the time limit of the test doesn't.
func MemoryDir(t *testing.T) string {
	t.Helper()
	const shm = "/dev/shm"
	if _, err := os.Stat(shm); err != nil {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp(shm, "kineshim-bubble-*")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// NewAuthority creates the certificate authority of a cluster.
func NewAuthority(t *testing.T, cluster string) *pki.Authority {
	t.Helper()
	a, err := pki.NewAuthority(cluster, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// Enrolled issues the certificates of a member, valid for lifetime.
func Enrolled(t *testing.T, a *pki.Authority, id member.Identity, lifetime time.Duration) *pki.Credentials {
	t.Helper()
	dir := t.TempDir()
	e, err := id.Enrolment(a, lifetime)
	if err != nil {
		t.Fatal(err)
	}
	if err := e.Certificates.Save(member.CertificatesDir(dir)); err != nil {
		t.Fatal(err)
	}
	c, err := id.LoadCredentials(dir)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// Peer returns the named voter, which must exist.
func Peer(t *testing.T, id member.Identity, name string) member.Peer {
	t.Helper()
	p, ok := id.PeerByName(name)
	if !ok {
		t.Fatal("no peer", name)
	}
	return p
}

// Timeout returns a context that expires after d, or with the test.
func Timeout(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}
