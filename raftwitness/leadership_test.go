package raftwitness

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"kineshim/raftwitness/transport"
	"kineshim/raftwitness/votertest"
	"kineshim/raftwitness/votertest/scripted"

	"github.com/hashicorp/raft"

	"kineshim/testkit/testenv"
)

// The data nodes answer, and never take the leadership, perhaps for days. The witness's log is on an
// SD card.
func TestWitness_RateLimitsFailedTransferLogs(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, votertest.Promise)
	var out bytes.Buffer
	c.nodes["w"].cfg.Log = slog.New(slog.NewTextHandler(&out, nil))
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer func() { cancel(); wg.Wait() }()
	var mu sync.Mutex
	offers := 0
	for _, name := range []string{"a", "b"} {
		s := scripted.New(t, c.ids[name], c.nodes[name].cfg.Listener, transport.DialTCP)
		wg.Go(func() {
			s.AnswerVotes(ctx, func(raft.RPC) bool { return true }, func(rpc raft.RPC) {
				if _, ok := rpc.Command.(*raft.TimeoutNowRequest); ok {
					mu.Lock()
					defer mu.Unlock()
					offers++
				}
			})
		})
	}
	c.start("w")
	testenv.Until(t, "the witness has offered its leadership again and again", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return offers >= 4
	})
	leaderships := c.node("w").Term()
	c.stop("w")
	if n := strings.Count(out.String(), "leadership"); n > 2*int(leaderships) {
		t.Errorf("%d lines for %d offers:\n%s", n, offers, out.String())
	}
}
