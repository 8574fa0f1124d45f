package enroll

import (
	"context"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kineshim/internal/cli/termsafe"
	"kineshim/internal/record"
	"kineshim/raftwitness/join"
	"kineshim/raftwitness/member"
)

func TestWaitingStatus_IsOneLine(t *testing.T) {
	noon := time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)
	f := join.New("c", time.Second,
		member.Peer{Name: "a", Role: record.Data, Raft: "192.0.2.10:2384"})
	for _, role := range f.Missing() {
		if _, err := f.Invite(role, [32]byte{}, time.Hour, noon); err != nil {
			t.Fatal(err)
		}
	}
	const want = "The cluster is being created: waiting for the other data node and the witness to join. So far: " +
		"a, the first node, at 192.0.2.10; " +
		"the other data node has not joined, and its token expired on 2026-01-02 13:00 UTC; the witness has not " +
		"joined, and its token expired on 2026-01-02 13:00 UTC. " +
		"For new tokens: kineshim token"
	if got := termsafe.Line(waitingStatus(f, noon.Add(2*time.Hour))); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestAwaitArmed_ExplainsInterruption(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := awaitStage(ctx, filepath.Join(t.TempDir(), "none.sock"), armed, io.Discard); err == nil ||
		!strings.Contains(err.Error(), "interrupted; the node continues") {
		t.Error(err)
	}
}
