package etcdcluster

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/record"
	pb "kineshim/proto"
	"kineshim/raftwitness/member"
	"kineshim/status/members"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// idleCluster is a node that has an identity and a configuration, and runs nothing.
func idleCluster(listen ...string) *Cluster {
	peer := func(name string, role record.Role) member.Peer {
		return member.Peer{Name: name, ServerID: name + "-1", Role: role}
	}
	c := &Cluster{
		PeerURLs: &PeerURLs{ask: func() (string, []string) { return "b-1", []string{"https://192.0.2.11:2379"} }},
		Config: config.Node{Name: "a", ClientListen: listen, Members: map[string]config.Member{
			"a": {Raft: "192.0.2.10:2380", Peer: "192.0.2.10:2383"},
			"b": {Raft: "192.0.2.11:2380", Peer: "192.0.2.11:2383"}, "w": {Raft: "192.0.2.12:2380"}}},
		Identity: member.Identity{ClusterID: "c-1", Name: "a", ServerID: "a-1", Peers: []member.Peer{
			peer("a", record.Data), peer("b", record.Data), peer("w", record.Witness)}},
	}
	c.List = members.New(c.Identity)
	return c
}

func TestMembers_ListsAllVoters(t *testing.T) {
	ms := idleCluster("127.0.0.1:2379").Members()
	if len(ms) != 3 || ms[0].Name != "a" || ms[0].ID != ID("a-1") || ms[2].PeerURLs[0] != "https://192.0.2.12:2380" {
		t.Errorf("%+v", ms)
	}
	for i, want := range []string{"[http://127.0.0.1:2379]", "[https://192.0.2.11:2379]", "[]"} {
		if got := fmt.Sprint(ms[i].ClientURLs); got != want {
			t.Errorf("%s: %s, want %s", ms[i].Name, got, want)
		}
	}
}

// Clients need the other node's URLs most while it is down.
func TestPeerURLs_SurviveRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
		serverID, urls := "", []string(nil)
		var mu sync.Mutex
		says := func(id string, to ...string) {
			mu.Lock()
			defer mu.Unlock()
			serverID, urls = id, to
		}
		open := func() (p *PeerURLs, stop func()) {
			says("")
			p = OpenPeerURLs(dir, func() (string, []string) {
				mu.Lock()
				defer mu.Unlock()
				return serverID, urls
			}, log)
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan error, 1)
			go func() { done <- p.Run(ctx) }()
			return p, func() {
				time.Sleep(2 * peerClientsPoll)
				cancel()
				if err := <-done; err != nil {
					t.Error(err)
				}
			}
		}
		expect := func(p *PeerURLs, id, want string) {
			t.Helper()
			if got := fmt.Sprint(p.of(id)); got != want {
				t.Errorf("%s: %s, want %s", id, got, want)
			}
		}
		p, stop := open()
		expect(p, "b-1", "[]")
		says("b-1", "https://b:1", "https://b:2")
		expect(p, "b-1", "[https://b:1 https://b:2]")
		stop()
		p, stop = open()
		expect(p, "b-1", "[https://b:1 https://b:2]")
		expect(p, "b-2", "[]") // re-enrolled, and has not reported yet
		says("b-1")            // an older version reports no URLs
		expect(p, "b-1", "[https://b:1 https://b:2]")
		says("b-2", "https://c:1")
		expect(p, "b-2", "[https://c:1]")
		stop()
		p, stop = open()
		expect(p, "b-2", "[https://c:1]")
		stop()
		if err := os.WriteFile(filepath.Join(dir, PeerClientsFile), []byte("{"), 0o600); err != nil {
			t.Fatal(err)
		}
		p, stop = open()
		expect(p, "b-2", "[]")
		stop()
	})
}

func TestMoveLeader_RejectsWitness(t *testing.T) {
	m := idleCluster("127.0.0.1:2379")
	for _, id := range []uint64{ID("w-1"), 7} {
		if err := m.MoveLeader(t.Context(), id); status.Code(err) != codes.FailedPrecondition ||
			!strings.Contains(err.Error(), "bad leader transferee") {
			t.Errorf("%d: %v", id, err)
		}
	}
}

func TestMoveLeader_ExplainsRefusal(t *testing.T) {
	err := moveLeader(t.Context(), make(chan struct{}), "b",
		func(_ context.Context, r *pb.PromoteRequest) (*pb.PromoteResponse, error) {
			return &pb.PromoteResponse{Reason: r.Node + " may lack writes"}, nil
		})
	if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "b may lack writes") {
		t.Error(err)
	}
}

func TestMoveLeader_DoesNotBlockEngineStop(t *testing.T) {
	served := make(chan struct{})
	err := moveLeader(t.Context(), served, "b",
		func(ctx context.Context, _ *pb.PromoteRequest) (*pb.PromoteResponse, error) {
			close(served) // the gate closes, and the engine is stopped: that waits for this very call
			<-ctx.Done()
			return nil, ctx.Err()
		})
	if err != nil {
		t.Error(err)
	}
}
