package shutdown

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"kineshim/internal/timers"
	pb "kineshim/proto"
)

// fakePostgres is a standby if it has a primary.
type fakePostgres struct {
	takes       time.Duration
	replayBytes int64
	primary     *fakePostgres
}

func (f *fakePostgres) ReplayBytes(context.Context) (int64, error) { return f.replayBytes, nil }

func (f *fakePostgres) Checkpoint(ctx context.Context) error {
	if !timers.Sleep(ctx, f.takes) {
		return ctx.Err()
	}
	f.replayBytes = 0
	if f.primary != nil {
		f.replayBytes = f.primary.replayBytes
	}
	return nil
}

// checkpointer is a connection to a node of this version.
type checkpointer struct {
	peerFunc
	server PeerServer
}

func (c checkpointer) Checkpoint(
	ctx context.Context, r *pb.CheckpointRequest, _ ...grpc.CallOption,
) (*pb.CheckpointResponse, error) {
	return c.server.Checkpoint(ctx, r)
}

func TestShortenReplay_IsBounded(t *testing.T) {
	const much, quick = 10 * briefReplayBytes, 100 * time.Millisecond
	for _, c := range []struct {
		name, node     string
		oldPrimary     bool
		before, after  int64
		takes, waitFor time.Duration
	}{
		{"little WAL", "primary", false, briefReplayBytes, briefReplayBytes, quick, 0},
		{"much WAL", "primary", false, much, 0, quick, quick},
		{"a slow disk", "primary", false, much, much, time.Minute, shortenTimeout},
		{"much WAL", "standby", false, much, 0, quick, 2 * quick},
		{"a slow disk", "standby", false, much, much, time.Minute, shortenTimeout},
		{"an older primary", "standby", true, much, much, quick, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			primary, standby := newCoordinator("primary", nil), newCoordinator("standby", nil)
			source := &fakePostgres{takes: c.takes, replayBytes: c.before}
			primary.cfg.Postgres = source
			standby.cfg.Postgres = &fakePostgres{takes: c.takes, replayBytes: c.before, primary: source}
			if !c.oldPrimary {
				standby.cfg.Peer = checkpointer{server: PeerServer{Coordinator: primary}}
			}
			node := map[string]*Coordinator{"primary": primary, "standby": standby}[c.node]

			began := time.Now()
			node.ShortenReplay(t.Context())
			left, _ := node.cfg.Postgres.ReplayBytes(t.Context())
			if took := time.Since(began); left != c.after || took != c.waitFor {
				t.Errorf("%s, %s: %d bytes are left after %v; want %d after %v", c.node, c.name, left, took, c.after, c.waitFor)
			}
		})
	}
}
