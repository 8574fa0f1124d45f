package nodetest

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/state"
	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/postgres"
	pb "kineshim/proto"

	"google.golang.org/grpc"
)

// ErrInjected is the error for a failure that a test causes.
var ErrInjected = errors.New("injected failure")

// Store is a Raft voter that the test controls. Hold its lock to change it while others use it.
type Store struct {
	sync.Mutex
	Raft state.RaftStatus
	// AfterRecord runs after Record has read its result.
	AfterRecord func()
	OnPropose   func(context.Context, record.Command) (datanode.Outcome, error)
	OnSettle    func(context.Context) error
	OnHandOver  func(context.Context, string) error

	rec   *record.Record
	lease time.Duration
}

func (s *Store) Record() (*record.Record, uint64) {
	s.Lock()
	r, after := s.rec, s.AfterRecord
	s.Unlock()
	if after != nil {
		after()
	}
	return r, 1
}

func (s *Store) Status() state.RaftStatus {
	s.Lock()
	defer s.Unlock()
	r := s.Raft
	r.LeaseLeft = s.lease
	return r
}

func (s *Store) Propose(ctx context.Context, c record.Command) (datanode.Outcome, error) {
	return s.OnPropose(ctx, c)
}
func (s *Store) Settle(ctx context.Context) error              { return s.OnSettle(ctx) }
func (s *Store) HandOver(ctx context.Context, to string) error { return s.OnHandOver(ctx, to) }
func (s *Store) Certificates() map[string]pki.Validity         { return nil }
func (s *Store) LeaseLeft() time.Duration                      { return s.Status().LeaseLeft }
func (s *Store) Changes() (<-chan struct{}, func())            { return nil, func() {} }

// Set replaces the record.
func (s *Store) Set(r *record.Record) {
	s.Lock()
	defer s.Unlock()
	s.rec = r
}

// Lead makes the named voter the leader, as seen from node a.
func (s *Store) Lead(name string) {
	s.Lock()
	defer s.Unlock()
	s.Raft.Leader, s.Raft.LeaderName = name == "a", name
}

// SetLease sets the remaining leader lease.
func (s *Store) SetLease(d time.Duration) {
	s.Lock()
	defer s.Unlock()
	s.lease = d
}

// Engine starts and drains with the given functions, if they are set.
type Engine struct {
	datanode.Table
	OnStart func(context.Context) error
	OnDrain func(context.Context)
	Failed  chan struct{}
	Stops   atomic.Int32
	// Stalled is how long writes have made no progress.
	Stalled time.Duration
	// Session is the argument of the last StartEngine.
	Session datanode.Session
}

func (e *Engine) Drain(ctx context.Context) {
	if e.OnDrain != nil {
		e.OnDrain(ctx)
	}
}

func (e *Engine) StartEngine(ctx context.Context, s datanode.Session) error {
	e.Session = s
	if e.OnStart == nil {
		return nil
	}
	return e.OnStart(ctx)
}
func (e *Engine) PrepareEngine(context.Context) error { return nil }
func (e *Engine) ReplicaLoaded() bool                 { return true }
func (e *Engine) AnnounceEngine()                     {}
func (e *Engine) UnknownOutcomes() uint64             { return 0 }
func (e *Engine) WritesStalledFor() time.Duration     { return e.Stalled }
func (e *Engine) CommittedRevision() int64            { return 0 }
func (e *Engine) StopEngine()                         { e.Stops.Add(1) }
func (e *Engine) EngineFailed() <-chan struct{}       { return e.Failed }
func (e *Engine) ChangesOf(context.Context, []uint32, func(*pb.LostChange) error) error {
	return ErrInjected
}

// Peer responds to each exchange with State or Err.
type Peer struct {
	pb.PeerClient
	sync.Mutex
	State *pb.NodeState
	Err   error
	calls int
}

// Calls counts the exchanges.
func (p *Peer) Calls() int {
	p.Lock()
	defer p.Unlock()
	return p.calls
}

func (p *Peer) Exchange(context.Context, *pb.NodeState, ...grpc.CallOption) (*pb.NodeState, error) {
	p.Lock()
	defer p.Unlock()
	p.calls++
	return p.State, p.Err
}

// Sentinel is a gate.Sentinel that is alive until Dead is set.
type Sentinel struct{ Dead atomic.Bool }

func (s *Sentinel) Alive() bool { return !s.Dead.Load() }
func (s *Sentinel) Ended() bool { return s.Dead.Load() }

// noPostgres is a PostgreSQL that isn't running. Calls that tests don't expect panic.
type noPostgres struct{ datanode.Postgres }

func (noPostgres) SoloConnected() bool                              { return false }
func (noPostgres) CheckWAL(context.Context) error                   { return postgres.ErrNotRunning }
func (noPostgres) Major() int                                       { return 0 }
func (noPostgres) AwaitStandby(context.Context) (record.LSN, error) { return 0, postgres.ErrNotRunning }
