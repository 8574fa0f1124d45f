// Package replica keeps a node's keyspace in memory across role changes. On the standby it applies
// the primary's commits; after a promotion it hands the keyspace to an engine.
package replica

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"kineshim/internal/damage"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/membudget"
	"kineshim/kineshim/native"
	"kineshim/kineshim/native/export"
	"kineshim/kineshim/native/keyspace"
	"kineshim/kineshim/native/kv"
	"kineshim/kineshim/native/maintenance"
	rpc "kineshim/proto"
)

// Config configures a Replica. All fields but Log are required.
type Config struct {
	// Engine configures the engines that serve from the replica.
	Engine native.Config
	// DSN connects to this node's PostgreSQL by its unix socket.
	DSN string
	// StandbyLife identifies the period in which this node's PostgreSQL has been streaming from the
	// primary without interruption; ok is false if it doesn't stream. What it returns during such a
	// period is part of the primary's history.
	StandbyLife func() (life uint64, ok bool)
	// Primary returns the peer address of the primary to follow; "" if there is none or if it is
	// this node. changed is closed when that may have changed.
	Primary func() (target string, changed <-chan struct{})
	// Conn returns a connection to a peer address without waiting for it.
	Conn func(target string) (grpc.ClientConnInterface, error)
	Log  *slog.Logger
}

// Replica holds a node's keyspace for the lifetime of the process. While this node is the primary,
// an engine serves from the keyspace and extends it; otherwise the Replica applies the primary's
// commits. It serves reads and watches in both roles. Call Run once.
type Replica struct {
	rpc.UnimplementedReplicationServer // for methods that newer nodes may call

	cfg   Config
	log   *slog.Logger
	table *kinetable.Reader // this node's PostgreSQL while it is a standby
	sizes maintenance.Sizes // of that table

	// keys serves reads and watches; nil until it is loaded.
	keys atomic.Pointer[keyspace.Keyspace]
	// spare is what Check has loaded while there were no keys; nil once it is taken. Its PostgreSQL may
	// not have been streaming, so it may belong to another history than the primary's.
	spare atomic.Pointer[keyspace.Keyspace]
	// reached is the last row of a keyspace that had to be dropped to start an engine; see native.From.
	reached atomic.Int64
	// serving is the engine that serves; nil if none does.
	serving atomic.Pointer[native.Engine]
	// continues is set once this process has served, or this node's PostgreSQL has been a standby
	// of the primary. An engine that starts after that is part of a failover or switchover, which
	// nothing may delay.
	continues atomic.Bool

	// role is held by whatever writes to the keyspace: an engine for its lifetime, or a round of
	// following.
	role chan struct{}
	mu   sync.Mutex // guards the fields below
	// wanted counts the engines that want the role. Run yields to them: stop cancels its round.
	wanted int
	stop   context.CancelFunc
	idle   chan struct{} // closed when no engine wants the role
	// prepared is the session kept for a promotion; nil if there is none.
	prepared *kinetable.Session
	// announced counts the calls of Announce.
	announced int
	// rehearsal receives a session for the next engine, and is closed if there is none. It is nil
	// if no engine was announced.
	rehearsal <-chan *kinetable.Session
}

var (
	_ engine.Replica      = (*Replica)(nil)
	_ native.Capabilities = (*served)(nil)
)

// New returns a replica. It starts no goroutines.
func New(c Config) *Replica {
	c.Engine.SetDefaults()
	r := &Replica{cfg: c, log: c.Log, role: make(chan struct{}, 1), idle: make(chan struct{})}
	if r.log == nil {
		r.log = slog.New(slog.DiscardHandler)
	}
	close(r.idle)
	r.table = kinetable.OpenReader(kinetable.Config{DSN: c.DSN, Log: r.log})
	return r
}

// Close discards the keyspace and closes its watches. All engines must be closed, and Prepare and
// Run must have returned.
func (r *Replica) Close() {
	if r.prepared != nil {
		r.prepared.Close()
	}
	if k := r.keys.Swap(nil); k != nil {
		k.Abandon()
	}
	r.setSpare(nil)
	r.table.Close()
}

// Factory returns a factory for engines that take over the replica's keyspace.
func (r *Replica) Factory() engine.Factory {
	return func(ctx context.Context, s engine.Session) (engine.Engine, error) {
		if err := r.claim(ctx); err != nil {
			return nil, err
		}
		e, err := r.open(ctx, s)
		if err != nil {
			r.release()
			return nil, err
		}
		engine := &served{Engine: e, r: r}
		go engine.closeOnFailure()
		return engine, nil
	}
}

// claim takes the role from Run.
func (r *Replica) claim(ctx context.Context) error {
	r.mu.Lock()
	if r.wanted == 0 {
		r.idle = make(chan struct{})
	}
	r.wanted++
	if r.stop != nil {
		r.stop()
	}
	r.mu.Unlock()
	select {
	case r.role <- struct{}{}:
		return nil
	case <-ctx.Done():
		r.withdrawClaim()
		return ctx.Err()
	}
}

func (r *Replica) release() {
	<-r.role
	r.withdrawClaim()
}

func (r *Replica) withdrawClaim() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.wanted--; r.wanted == 0 {
		close(r.idle)
	}
}

// open starts an engine on the replica's keyspace, or on a new one if that doesn't match the table.
// After a forced or unverified promotion, the replica may have changes that the new primary's
// PostgreSQL lacks. Otherwise it has only durable ones, and a table that lacks them is damaged.
func (r *Replica) open(ctx context.Context, s engine.Session) (e *native.Engine, err error) {
	if s.Forced {
		r.forget(errors.New("the promotion may have lost writes"))
	}
	table := kinetable.Config{Continues: r.continues.Load(), Session: r.rehearsed(ctx)}
	start := func(k *keyspace.Keyspace) (err error) {
		e, err = native.OpenWith(ctx, r.cfg.Engine, s, native.From{Keys: k, Reached: r.reached.Load()}, table)
		table.Session = nil
		return err
	}
	err = damage.Confirm(ctx, damage.Keys, func() error {
		k := cmp.Or(r.keys.Load(), r.spare.Load())
		err := start(k)
		if !errors.Is(err, native.ErrForeign) {
			return err
		}
		r.forget(err)
		r.reached.Store(k.CommittedID())
		return start(nil)
	})
	if err != nil {
		return nil, err
	}
	if !r.spare.CompareAndSwap(e.Keys, nil) {
		r.setSpare(nil)
	}
	r.reached.Store(0)
	r.continues.Store(true)
	r.serving.Store(e)
	e.Keys.Ahead.Store(0)
	e.Keys.Source.Store(e.ID)
	r.keys.Store(e.Keys)
	return e, nil
}

// forget discards all that this node knows about the table.
func (r *Replica) forget(why error) {
	r.reached.Store(0)
	r.setSpare(nil)
	if k := r.keys.Load(); k != nil {
		r.drop(k, why)
	}
}

// drop abandons a keyspace that can't be used anymore.
func (r *Replica) drop(k *keyspace.Keyspace, why error) {
	if r.keys.CompareAndSwap(k, nil) {
		r.log.Warn("the replica will be reloaded; all watches restart", "error", why)
	}
	k.Abandon()
}

// served is an engine that holds the role.
type served struct {
	*native.Engine
	r    *Replica
	once sync.Once
}

// closeOnFailure closes an engine that has failed, so that the replica can follow the next primary.
// It exits with the engine.
func (s *served) closeOnFailure() {
	<-s.Failed()
	if err := s.Close(); err != nil {
		s.r.log.Warn("the failed engine did not stop cleanly", "error", err)
	}
}

// Close stops the engine and returns the keyspace to the replica, if it can be trusted.
func (s *served) Close() error {
	var err error
	s.once.Do(func() {
		s.r.serving.CompareAndSwap(s.Engine, nil)
		err = s.Engine.Close()
		if s.Failure.Spoiled() {
			s.r.drop(s.Keys, errors.New(s.Failure.Reason()))
		} else {
			s.Keys.SetTable(s.r.standbyTable())
		}
		s.r.release()
	})
	return err
}

// Position returns the newest durable row of the replica; 0 if it isn't loaded.
func (r *Replica) Position() int64 {
	if k := r.keys.Load(); k != nil {
		return k.CommittedID()
	}
	return 0
}

// Source returns the ID of the last engine that wrote or sent the replica's commits; 0 if there is none.
func (r *Replica) Source() int64 {
	if k := r.keys.Load(); k != nil {
		return k.Source.Load()
	}
	return 0
}

// Compacted returns the replica's compacted revision; ok is false if it isn't loaded.
func (r *Replica) Compacted() (revision int64, ok bool) {
	if k := r.keys.Load(); k != nil {
		return k.Compacted(), true
	}
	return 0, false
}

// Export returns a reader of the replica's present history; ok is false if it isn't loaded.
func (r *Replica) Export() (_ export.Reader, ok bool) {
	k := r.keys.Load()
	return export.Reader{Keys: k}, k != nil && k.Lineage.Load() != 0
}

// Watch serves one stream of watches.
func (r *Replica) Watch(s pb.Watch_WatchServer) error {
	k := r.keys.Load()
	if k == nil {
		return engine.ErrNotInReplica
	}
	return k.Hub.Serve(s)
}

// Range reads from the replica once it has reached a revision.
func (r *Replica) Range(ctx context.Context, q *pb.RangeRequest, atLeast int64) (*pb.RangeResponse, error) {
	if err := engine.CheckRange(q); err != nil {
		return nil, err
	}
	k, err := r.reach(ctx, atLeast)
	if err != nil {
		return nil, err
	}
	response, err := k.Range(ctx, q)
	if err != nil {
		return nil, notInReplica(ctx, err)
	}
	return response, nil
}

// Txn is Range for a transaction that only reads.
func (r *Replica) Txn(ctx context.Context, q *pb.TxnRequest, atLeast int64) (*pb.TxnResponse, error) {
	if err := kv.CheckTxn(q, r.cfg.Engine.MaxTxnOps); err != nil {
		return nil, err
	}
	k, err := r.reach(ctx, atLeast)
	if err != nil {
		return nil, err
	}
	response, err := kv.ReadTxn(ctx, k, q, func(string) bool { return false })
	switch {
	case err != nil:
		return nil, notInReplica(ctx, err)
	case response == nil:
		return nil, engine.ErrNotInReplica
	}
	return response, nil
}

func (r *Replica) reach(ctx context.Context, revision int64) (*keyspace.Keyspace, error) {
	k := r.keys.Load()
	if k == nil {
		return nil, engine.ErrNotInReplica
	}
	if k.Committed() >= revision {
		return k, nil
	}
	bounded, cancel := context.WithTimeout(ctx, keyspace.ReachTimeout)
	defer cancel()
	err := k.Reach(bounded, revision)
	switch {
	case err == nil:
		return k, nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	}
	return nil, engine.ErrNotInReplica
}

// standbyTable returns a reader for the table of this node's standby.
func (r *Replica) standbyTable() keyspace.TableReader {
	return standbyTable{reader: r.table, life: r.cfg.StandbyLife, suspect: r.cfg.Engine.Suspect}
}

// notInReplica converts errors that only mean that this replica can't answer into ErrNotInReplica.
// Other errors, such as a compacted revision, would be the same on the primary.
func notInReplica(ctx context.Context, err error) error {
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, membudget.ErrExhausted):
		return err
	case errors.Is(err, keyspace.ErrDropped), keyspace.TableUnreadable(err):
		return engine.ErrNotInReplica
	}
	return err
}
