// Package scripted provides voters that a test controls step by step.
package scripted

import (
	"context"
	"fmt"
	"net"
	"testing"
	"time"

	"kineshim/internal/version"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/transport"
	"kineshim/raftwitness/votertest"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// Dial is the type of transport.DialTCP.
type Dial = func(address string, timeout time.Duration) (net.Conn, error)

// Listen opens a voter's port on loopback until the test ends.
func Listen(t *testing.T, name string) *transport.Listener {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := transport.NewListener(ln, votertest.Log(name))
	t.Cleanup(func() { l.Close() })
	return l
}

// Group creates and registers the transport of a voter without Raft. change may be nil.
func Group(t *testing.T, id member.Identity, l *transport.Listener, change func(*transport.Config)) *transport.Group {
	t.Helper()
	cfg := transport.Config{Identity: id, Listener: l, Dial: transport.DialTCP,
		Address: func(server string) (string, bool) {
			for _, p := range id.Peers {
				if p.ServerID == server {
					return p.Raft, true
				}
			}
			return "", false
		}}
	if change != nil {
		change(&cfg)
	}
	g := transport.NewGroup(cfg)
	if err := g.Register(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { g.Close() })
	return g
}

// verifier reports this version, since a server refuses one that reports none. It trusts the cluster's voters.
type verifier struct{ id member.Identity }

func (verifier) Claim(string) incarnation.Claim         { return incarnation.Claim{Version: version.Version} }
func (v verifier) Admit(c transport.Call) error         { return transport.SameCluster(c, v.id) }
func (verifier) MayCall() error                         { return nil }
func (verifier) Answered(string, transport.Reply) error { return nil }
func (verifier) Refused(string, transport.Reply)        {}

// Voter speaks the same protocol as a real one.
type Voter struct {
	ID       member.Identity
	Wire     *raft.NetworkTransport
	Listener *transport.Listener
	// Asked gets each request to this voter. The test, or AnswerVotes, must answer it.
	Asked <-chan raft.RPC
}

// New returns a voter that listens at l.
func New(t *testing.T, id member.Identity, l *transport.Listener, dial Dial) *Voter {
	t.Helper()
	g := Group(t, id, l, func(c *transport.Config) { c.Dial, c.Verifier = dial, verifier{id} })
	wire := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: g, MaxPool: 3, Timeout: time.Second, Logger: hclog.NewNullLogger(),
	})
	t.Cleanup(func() { wire.Close() })
	return &Voter{id, wire, l, wire.Consumer()}
}

// Header is that of the voter's requests and answers.
func (s *Voter) Header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(s.ID.ServerID), Addr: []byte(s.ID.ServerID)}
}

// Heartbeat sends a heartbeat to the server, as the leader of the term.
func (s *Voter) Heartbeat(to string, term uint64) (raft.AppendEntriesResponse, error) {
	var resp raft.AppendEntriesResponse
	err := s.Wire.AppendEntries(raft.ServerID(to), raft.ServerAddress(to),
		&raft.AppendEntriesRequest{RPCHeader: s.Header(), Term: term}, &resp)
	return resp, err
}

// TransferMark is in requests that follow from an offer of the leadership of the term.
func TransferMark(term uint64) []byte { return fmt.Appendf(nil, "kineshim-transfer:%d", term) }

// Offer offers the leadership of the term to the server.
func (s *Voter) Offer(to string, term uint64) error {
	h := s.Header()
	h.Addr = TransferMark(term)
	return s.Wire.TimeoutNow(raft.ServerID(to), raft.ServerAddress(to), &raft.TimeoutNowRequest{RPCHeader: h},
		&raft.TimeoutNowResponse{})
}

// AnswerVotes grants or refuses each request until ctx is done. It calls seen, which may be nil,
// first.
func (s *Voter) AnswerVotes(ctx context.Context, grant func(raft.RPC) bool, seen func(raft.RPC)) {
	for {
		select {
		case rpc := <-s.Asked:
			if seen != nil {
				seen(rpc)
			}
			g := grant(rpc)
			switch req := rpc.Command.(type) {
			case *raft.RequestVoteRequest:
				rpc.Respond(&raft.RequestVoteResponse{RPCHeader: s.Header(), Term: req.Term, Granted: g}, nil)
			case *raft.RequestPreVoteRequest:
				rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: s.Header(), Term: req.Term, Granted: g}, nil)
			case *raft.AppendEntriesRequest:
				rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: s.Header(), Term: req.Term, Success: g}, nil)
			default:
				rpc.Respond(nil, nil)
			}
		case <-ctx.Done():
			return
		}
	}
}
