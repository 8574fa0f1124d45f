package native

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/version"

	"kineshim/internal/damage"
	"kineshim/internal/process/memory"
	"kineshim/kineshim/auth"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/lease"
	"kineshim/kineshim/native/access"
	"kineshim/kineshim/native/compaction"
	"kineshim/kineshim/native/diskspace"
	"kineshim/kineshim/native/failure"
	"kineshim/kineshim/native/keyspace"
	"kineshim/kineshim/native/kv"
	"kineshim/kineshim/native/lessor"
	"kineshim/kineshim/native/maintenance"
	"kineshim/kineshim/native/membership"
	"kineshim/kineshim/native/quota"
	"kineshim/kineshim/native/sequencer"
	"kineshim/kineshim/native/snapshots"
)

const (
	// closeTimeout is how long Close waits for the engine's goroutines.
	closeTimeout = 5 * time.Second
	// writeTimeout is how long Close waits until a batch is sent. That takes milliseconds unless
	// PostgreSQL hangs.
	writeTimeout = time.Second
)

// Engine is one serving session; see engine.Engine. It starts and stops its parts, which provide
// the methods of etcd's API.
type Engine struct {
	*kv.Server
	*lessor.Lessor
	*access.Control
	*compaction.Compactor
	*maintenance.Service
	*membership.Directory
	*snapshots.Manager

	// ID is random, and FirstRevision is the committed revision at the start.
	ID, FirstRevision int64

	Keys    *keyspace.Keyspace
	Seq     *sequencer.Sequencer
	Quota   *quota.Guard
	Failure *failure.Latch

	cfg   Config
	epoch uint64 // Session.Epoch
	log   *slog.Logger
	store *kinetable.Store
	clock *lease.Clock
	space *diskspace.Monitor
	// awaited has an element when a client reads on the standby; see Revision.
	awaited chan struct{}
	// loaded is the access control found in the table; nil if there is none. It isn't used before
	// it is durable.
	loaded *auth.State

	running   sync.WaitGroup // the engine's goroutines
	evaluated chan struct{}  // closed when Seq.Evaluate has returned
	closing   atomic.Bool
	once      sync.Once // closes the engine
}

// Capabilities lists the interfaces that the endpoint detects by type assertion. A method that is
// missing, or ambiguous between two embedded parts, would otherwise silently disable a feature.
type Capabilities interface {
	engine.InlineEngine
	engine.AccessEngine
	engine.Restorer
	Revision() int64
	CommittedRevision() int64
	CompactedRevision() int64
	EngineID() int64
	FailureReason() string
	AccessVersion() uint64
	WritesStalledFor() time.Duration
}

var (
	_ Capabilities = (*Engine)(nil)
	_ Capabilities = single{}
)

// Inline marks the engine as one in which canceling a context never aborts a write.
func (e *Engine) Inline() {}

// Factory returns a factory for engines that each load their own keyspace and drop it when they are
// closed. To keep the keyspace across role changes, use package replica instead.
func Factory(c Config) engine.Factory {
	return func(ctx context.Context, s engine.Session) (engine.Engine, error) {
		e, err := Open(ctx, c, s)
		if err != nil {
			return nil, err
		}
		return single{e}, nil
	}
}

// single is an engine that drops its keyspace when it is closed.
type single struct{ *Engine }

// Close also closes the watches.
func (s single) Close() error {
	s.Keys.Abandon()
	return s.Engine.Close()
}

// Open takes over the table, loads it and starts serving. ctx limits the startup, not the engine.
func Open(ctx context.Context, c Config, s engine.Session) (*Engine, error) {
	return OpenWith(ctx, c, s, From{}, kinetable.Config{})
}

// From is what a node knows about the table before an engine starts.
type From struct {
	// Keys is the keyspace to continue from; nil loads the whole table.
	Keys *keyspace.Keyspace
	// Reached is a row that has been durable. A table that ends before it is damaged.
	Reached int64
}

// OpenWith is Open for a node that knows something. It returns ErrForeign if the keyspace doesn't
// match the table. table needs neither a DSN nor a log.
func OpenWith(ctx context.Context, c Config, s engine.Session, known From, table kinetable.Config) (*Engine, error) {
	c.SetDefaults()
	log := s.Log
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	began := time.Now()
	table.DSN, table.Log = s.DSN(s.SocketDir), log
	store, err := kinetable.Open(ctx, table)
	if err != nil {
		return nil, fmt.Errorf("start the native engine: %w", err)
	}
	k, warm := known.Keys, known.Keys != nil
	if !warm {
		k = c.NewKeyspace(log)
	}
	e := &Engine{
		Keys: k, cfg: c, epoch: s.Epoch, log: log, store: store,
		awaited: make(chan struct{}, 1), evaluated: make(chan struct{}),
	}
	from := k.Committed()
	if warm {
		err = e.catchUp(ctx)
	} else {
		err = e.load(ctx, s.Forced, known.Reached)
	}
	if err != nil {
		return nil, fmt.Errorf("start the native engine: %w", errors.Join(err, store.Close()))
	}
	if e.loaded != nil {
		k.SetAccess(e.loaded)
	}
	e.ID, e.FirstRevision = newLineage(), k.Committed()
	e.assemble(s.Serves)
	k.SetTable(ownTable{store, c.Suspect})
	e.space.Check() // before the first write: retries and expired leases may be waiting
	e.start()
	log.Info("the native engine is serving", "revision", k.Committed(), "compacted", k.Compacted(),
		"keys", k.Index.Keys(), "revisions", k.Index.Revisions(), "warm", warm, "caughtUp", k.Committed()-from,
		"took", time.Since(began).Round(time.Millisecond))
	return e, nil
}

// assemble creates the parts of an engine whose keyspace is loaded. serves is Session.Serves.
func (e *Engine) assemble(serves func() bool) {
	if serves == nil {
		serves = func() bool { return true }
	}
	c, k, sizes := e.cfg, e.Keys, new(maintenance.Sizes)
	e.Failure = failure.NewLatch(e.onFailure)
	e.space = diskspace.NewMonitor(c.DataDir, c.spaceOf, c.Cluster.Leader, e.log)
	e.Quota = quota.New(quota.Config{
		Keys: k, Stored: e.store.QuotaState(), Save: e.store.SaveQuotaState, Memory: c.Memory,
		Compact: e.compactTo, HasRetention: c.Retention > 0, Log: e.log,
	})
	e.Seq = sequencer.New(sequencer.Config{
		Keys: k, Store: e.store, Space: e.space, Quota: e.Quota, Clock: e.clock, Failure: e.Failure, Log: e.log,
		MaxRequestBytes: c.MaxRequestBytes, QueueTime: c.Measures.Queue, BatchTime: c.Measures.Batch,
		CommitTime: c.Measures.Commit, BatchOperations: c.Measures.BatchOperations,
	})
	e.Server = &kv.Server{
		Keys: k, Store: e.store, Seq: e.Seq, Failure: e.Failure,
		MaxTxnOps: c.MaxTxnOps, MaxRequestBytes: c.MaxRequestBytes,
	}
	e.Lessor = &lessor.Lessor{Keys: k, Store: e.store, Seq: e.Seq, Clock: e.clock, Serves: serves, Log: e.log}
	e.Control = access.New(k, e.Seq, e.Failure)
	e.Compactor = compaction.New(compaction.Config{
		Keys: k, Store: e.store, Seq: e.Seq, Space: e.space, Failure: e.Failure, Log: e.log,
		Retention: c.Retention, Batch: c.CompactionBatch, MaxOldRows: memory.Here().OldRows, Backlog: c.Backlog,
		MemoryTight: func() bool { return e.Quota.Usage().NearLimit }, Defragmented: sizes.Forget,
	})
	e.Service = maintenance.New(maintenance.Config{
		Keys: k, Store: e.store, Space: e.space, Failure: e.Failure, Log: e.log, Cluster: c.Cluster, Sizes: sizes,
	})
	e.Directory = &membership.Directory{Cluster: c.Cluster, Keys: k, Failure: e.Failure}
	e.Manager = snapshots.New(snapshots.Config{
		Keys: k, Store: e.store, Seq: e.Seq, Space: e.space, Clock: e.clock, Failure: e.Failure, Log: e.log,
		Cluster: c.Cluster, Compactor: e.Compactor, Quota: e.Quota, PaceWAL: c.Backlog.Wait,
	})
}

// compactTo compacts on the engine's own behalf.
func (e *Engine) compactTo(ctx context.Context, revision int64) error {
	_, err := e.Compact(ctx, new(engine.Call), &pb.CompactionRequest{Revision: revision})
	return err
}

// start starts the engine's goroutines. Close waits for them.
func (e *Engine) start() {
	ctx := e.Failure.Context()
	e.running.Go(func() {
		defer close(e.evaluated)
		e.Seq.Evaluate()
	})
	e.running.Go(e.Seq.Receive)
	e.running.Go(func() { e.Compactor.Run(ctx) })
	e.running.Go(func() { e.Lessor.Run(ctx) })
	e.running.Go(func() { e.space.Run(ctx) })
	e.running.Go(func() { e.Quota.Run(ctx) })
	e.running.Go(func() { e.Compactor.RunRetention(ctx) })
	e.running.Go(func() { e.Compactor.RunTidy(ctx) })
	e.running.Go(func() {
		select {
		case <-e.store.Failed():
			e.Failure.Fail(fmt.Errorf("the table: %w", e.store.Why()))
		case <-ctx.Done():
		}
	})
}

// Failed is closed when the engine has failed permanently, for example because a connection was
// lost or the outcome of a commit is unknown.
func (e *Engine) Failed() <-chan struct{} { return e.Failure.Failed() }

// FailureReason returns why Failed is closed.
func (e *Engine) FailureReason() string { return e.Failure.Reason() }

// onFailure stops the sequencer. Queued operations are refused, and those in progress get an
// unknown outcome.
func (e *Engine) onFailure(why error) {
	switch {
	case e.closing.Load():
	case errors.Is(why, snapshots.ErrRestored):
		e.log.Info("the native engine is restarting", "error", why)
	default:
		e.log.Warn("the native engine failed and will be restarted", "error", why)
		if damage.IsSymptom(why) {
			e.cfg.Suspect(why)
		}
	}
	e.Seq.Stop()
}

// Close stops the engine and fails the requests in flight. It doesn't wait for commits that wait
// for the standby. It rolls back uncommitted changes in the keyspace, so that the next engine can
// use it, or this node can follow the new primary with it.
func (e *Engine) Close() error {
	var err error
	e.once.Do(func() {
		e.closing.Store(true)
		e.Failure.Fail(errors.New("this node stopped serving"))
		select {
		case <-e.evaluated:
		case <-time.After(writeTimeout):
			e.store.Cut() // PostgreSQL hangs
			<-e.evaluated
		}
		e.Lessor.SaveClock()
		err = e.store.Close()
		ended := make(chan struct{})
		go func() { // exits with the goroutines that it waits for
			e.running.Wait()
			close(ended)
		}()
		timeout := time.NewTimer(closeTimeout)
		defer timeout.Stop()
		select {
		case <-ended:
		case <-timeout.C:
			busy := fmt.Errorf("close the native engine: still busy after %v", closeTimeout)
			e.Failure.Spoil(busy) // a goroutine may still change the keyspace
			err = errors.Join(err, busy)
		}
		if !e.Failure.Spoiled() {
			e.Keys.Rollback(e.Seq.Uncommitted())
		}
	})
	return err
}

// EngineID returns ID, by which the standby knows whether its replica has this engine's history.
func (e *Engine) EngineID() int64 { return e.ID }

// Revision returns the newest durable revision. The standby requests it when a client reads there,
// and that read waits until the replica has reached it. So the call also signals Awaited.
func (e *Engine) Revision() int64 {
	select {
	case e.awaited <- struct{}{}:
	default:
	}
	return e.Keys.Committed()
}

// CommittedRevision is Revision without the signal.
func (e *Engine) CommittedRevision() int64 { return e.Keys.Committed() }

// Awaited receives when a read on the standby is waiting for commits, which should then be sent
// without delay.
func (e *Engine) Awaited() <-chan struct{} { return e.awaited }

// Watch serves one stream of watches.
func (e *Engine) Watch(s pb.Watch_WatchServer) error { return e.Keys.Hub.Serve(s) }

// WritesStalledFor is Sequencer.WritesStalledFor.
func (e *Engine) WritesStalledFor() time.Duration { return e.Seq.WritesStalledFor() }

// Versions returns the content of etcd's /version page.
func Versions() version.Versions {
	return version.Versions{
		Server: maintenance.EtcdVersion, Cluster: maintenance.ClusterVersion + ".0", Storage: maintenance.StorageVersion,
	}
}
