// Package nodetest builds a datanode.Node with a fake voter, engine and peer, for unit tests.
package nodetest

import (
	"bytes"
	"log/slog"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/decide"
	"kineshim/failover/lostwrites"
	"kineshim/failover/state"
	"kineshim/internal/record"
	"kineshim/internal/record/recordtest"
	"kineshim/postgres"
	pb "kineshim/proto"
)

// Node is a data node with its fakes.
type Node struct {
	*datanode.Node
	Store  *Store
	Engine *Engine
	Peer   *Peer
	// S is the node's live state. Use it only while no other goroutine uses the node.
	S *state.State
}

// Config returns the configuration of data node a or b, without a PostgreSQL.
func Config(self string, rec *record.Record) datanode.Config {
	other := map[string]string{"a": "b", "b": "a"}[self]
	return datanode.Config{
		Self: self, Other: other, Witness: "w", Founder: self == "a",
		Timing: decide.Timing{
			Silence: 500 * time.Millisecond, ReplicationStall: time.Second, WitnessLostAfter: 10 * time.Second,
		},
		Members: recordtest.Members, Store: &Store{rec: rec}, Postgres: noPostgres{}, Engine: &Engine{},
		Peer: &Peer{Err: ErrInjected}, PeerAddress: other + ":1", LostWrites: &lostwrites.Archive{},
		Log: slog.New(slog.DiscardHandler),
	}
}

// New returns data node a or b, without a PostgreSQL.
func New(self string, rec *record.Record) Node { return Wrap(datanode.New(Config(self, rec))) }

// Wrap exposes the fakes of a node that was created from Config.
func Wrap(n *datanode.Node) Node {
	f := Node{Node: n, Store: n.Store.(*Store), Engine: n.Engine.(*Engine), Peer: n.Peer.(*Peer)}
	n.Update(func(s *state.State, _ time.Time) { f.S = s })
	return f
}

// Serving makes it the primary of the epoch, whose commits are proven to wait for the standby.
func (f Node) Serving(epoch uint64) Node {
	f.S.Postgres.Data = postgres.DataState{Exists: true, Complete: true, SystemID: 7, Timeline: 2}
	f.S.Run.Up, f.S.Primary.Epoch, f.S.Primary.Timeline, f.S.Primary.Session.Proven = true, epoch, 2, true
	f.S.Tenure.ServedEpoch = epoch
	return f
}

// Following makes it a standby that streams on the timeline.
func (f Node) Following(timeline uint32) Node {
	f.S.Postgres.Data = postgres.DataState{Exists: true, Complete: true, SystemID: 7, Timeline: timeline}
	f.S.Run.Up, f.S.Run.Table.Checked = true, true
	receiver := postgres.WalReceiver{PID: 9, Status: "streaming", Timeline: timeline}
	obs := postgres.Observation{InRecovery: true, Timeline: timeline, WalReceiver: receiver}
	for range 2 { // the same walreceiver twice
		f.S.Observed(obs, f.Now(), f.Now())
	}
	return f
}

// Receive stores the other node's state. asked is when it was requested; zero if it was pushed.
func (f Node) Receive(m *pb.NodeState, asked time.Time) {
	f.Update(func(s *state.State, now time.Time) { s.PeerReported(m, asked, now) })
}

// CaptureLog redirects the node's log to a buffer.
func (f Node) CaptureLog() *bytes.Buffer {
	var b bytes.Buffer
	f.Log = slog.New(slog.NewTextHandler(&b, nil))
	return &b
}

// Healthy returns the state that a healthy standby reports.
func Healthy(node string) *pb.NodeState {
	return &pb.NodeState{Node: node, Role: string(decide.Standby), Epoch: 1, Streaming: true, DataComplete: true}
}

// Signaled consumes a pending signal, and reports whether there was one.
func Signaled(s datanode.Signal) bool {
	select {
	case <-s:
		return true
	default:
		return false
	}
}
