// Package kine is the engine behind "engine: kine". It runs kine's PostgreSQL driver and etcd bridge
// in this process, behind a relay and checks that catch the failures kine overlooks.
package kine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/url"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/internal/netio/pgwire"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/kinetable"

	"github.com/k3s-io/kine/pkg/drivers"
	"github.com/k3s-io/kine/pkg/drivers/generic"
	_ "github.com/k3s-io/kine/pkg/drivers/pgsql" // registers postgres://
	"github.com/k3s-io/kine/pkg/server"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const (
	// etcdVersion is the etcd version in Status. Kubernetes requests progress notifications
	// from 3.5.13 on.
	etcdVersion = "3.7.5"
	// progressInterval is the interval of progress notifications on a watch that requested them.
	progressInterval = 5 * time.Second
	// maxConnections limits kine's pool. With the default, no limit, it exceeds max_connections and
	// slows down.
	maxConnections = 20
	// pollBatch is never reached. After a full batch, kine's poll loop retries a failed query without
	// a pause, and never notices that it was stopped.
	pollBatch = math.MaxInt32
	// closeTimeout is how long Close waits for kine's goroutines.
	closeTimeout = 5 * time.Second
)

// kineEngine runs kine's PostgreSQL driver and etcd bridge in this process, behind a relay to
// PostgreSQL and with checks for what kine gets wrong.
//
// BUG(kine): concurrent writers can cause lost events, and a list at a fixed revision can change:
// IDs commit out of order, and kine trusts the highest. Versions are 0, a lease's ID is its TTL,
// and TTLs restart with every engine. A key whose TTL wasn't read or whose deletion failed because
// a connection broke stays until the next engine starts.
type kineEngine struct {
	*server.KVServerBridge
	backend  *kineBackend
	relay    *relay
	failures *dbFailures
	log      *slog.Logger
	// acked is the highest revision of an acknowledged write.
	acked atomic.Int64

	cancel  context.CancelFunc // stops kine
	driver  sync.WaitGroup     // kine's goroutines
	running sync.WaitGroup     // watches and startup
	closing sync.Mutex         // orders running.Go with Close
	closed  chan struct{}
	once    sync.Once // closes closed
	failed  chan struct{}
	broken  sync.Once // closes failed
}

// Start is the engine.Factory for "engine: kine". It returns once kine is serving.
func Start(ctx context.Context, s engine.Session) (engine.Engine, error) {
	log := s.Log
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	captureLogrus(log)
	if err := kinetable.SetCreateRevisions(ctx, s.DSN(s.SocketDir)); err != nil {
		return nil, fmt.Errorf("kine: %w", err)
	}
	e := &kineEngine{
		failures: new(dbFailures), log: log,
		closed: make(chan struct{}), failed: make(chan struct{}),
	}
	relay, err := newRelay(s.SocketDir, s.Port, e.failures, e.fail, log)
	if err != nil {
		return nil, fmt.Errorf("kine: %w", err)
	}
	e.relay = relay
	dsn, err := relayDSN(s.DSN(relay.dir), s.Port)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("kine: %w", err), relay.close())
	}
	engines.add(e)
	engineCtx, cancel := context.WithCancel(context.Background())
	e.cancel = cancel
	_, failed := e.failures.watch()
	started := make(chan error, 1)
	e.running.Go(func() {
		// This error stands if kine exits the goroutine.
		err := errors.New("kine reported a fatal error")
		defer func() { started <- err }()
		err = e.start(engineCtx, dsn)
	})
	select {
	case err = <-started:
	case <-failed: // kine would retry for minutes
	case <-ctx.Done():
		err = ctx.Err()
	}
	if e.failures.count() > 0 {
		// kine may have mistaken the failure for a result and continued, for example by creating a
		// second compact_rev_key.
		err = errors.Join(err, errors.New(e.failures.why()))
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start kine: %w", err), e.Close())
	}
	return e, nil
}

// relayDSN returns a connection string for the relay's socket, which has PostgreSQL's port in its
// name. It forces synchronous commits and the settings that kine expects, overriding those of the
// server, the role and the database.
func relayDSN(dsn string, port int) (string, error) {
	u, err := url.Parse(dsn)
	if err != nil {
		return "", errors.New("the connection string cannot be parsed") // the error would show the password
	}
	q := u.Query()
	q.Set("port", strconv.Itoa(port))
	for name, value := range pgwire.SessionSettings(nil) {
		q.Set(name, value)
	}
	if !q.Has("application_name") {
		q.Set("application_name", "kineshim_engine")
	}
	u.RawQuery = q.Encode()
	return u.String(), nil
}

// start starts kine and its bridge.
func (e *kineEngine) start(ctx context.Context, dsn string) error {
	_, inner, err := drivers.New(ctx, &e.driver, &drivers.Config{
		Endpoint:              dsn,
		CompactInterval:       5 * time.Minute,
		CompactIntervalJitter: 5,
		CompactTimeout:        5 * time.Second,
		CompactMinRetain:      1000,
		CompactBatchSize:      1000,
		PollInterval:          time.Second,
		PollBatchSize:         pollBatch,
		ConnectionPoolConfig:  generic.ConnectionPoolConfig{MaxOpen: maxConnections, MaxIdle: maxConnections},
	})
	if err != nil {
		return err
	}
	if err := inner.Start(ctx); err != nil {
		return err
	}
	e.backend = &kineBackend{Backend: inner}
	e.KVServerBridge = server.New(e.backend, "http", progressInterval, etcdVersion)
	return nil
}

// Failed is closed when kine has logged a fatal error, or when PostgreSQL reports that a commit
// didn't wait for the standby.
func (e *kineEngine) Failed() <-chan struct{} { return e.failed }

// fail marks the engine as broken, so that it serves nothing more.
func (e *kineEngine) fail(why string) {
	e.broken.Do(func() {
		close(e.failed)
		e.log.Error("the kine engine is broken and will be restarted", "error", why)
	})
}

// Close stops kine and closes its connections.
func (e *kineEngine) Close() error {
	var err error
	e.once.Do(func() {
		e.closing.Lock()
		close(e.closed)
		e.closing.Unlock()
		e.cancel()
		err = e.relay.close()
		ended := make(chan struct{})
		go func() { // exits when they have
			e.running.Wait()
			e.driver.Wait()
			close(ended)
		}()
		timeout := time.NewTimer(closeTimeout)
		defer timeout.Stop()
		select {
		case <-ended:
		case <-timeout.C:
			err = errors.Join(err, fmt.Errorf("kine did not stop within the timeout of %v", closeTimeout))
		}
		engines.remove(e)
	})
	if err != nil {
		return fmt.Errorf("close kine: %w", err)
	}
	return nil
}

// usable returns an error if the engine is closed or broken.
func (e *kineEngine) usable() error {
	select {
	case <-e.closed:
		return engine.Unavailable(engine.ErrStopped.Error())
	case <-e.failed:
		return engine.Unavailable(engine.ErrBroken.Error())
	default:
		return nil
	}
}

// begin runs f in a goroutine that Close waits for, unless the engine is closed or broken.
func (e *kineEngine) begin(f func()) error {
	e.closing.Lock()
	defer e.closing.Unlock()
	if err := e.usable(); err != nil {
		return err
	}
	e.running.Go(f)
	return nil
}

// callKine runs one kine call. It returns the response only if nothing failed between kine and the
// database meanwhile, in any call: kine doesn't check that it read a list completely. It also drops
// the response if ctx is done, because kine then truncates lists without an error. c is nil for a read.
func callKine[R any](ctx context.Context, e *kineEngine, c *engine.Call, call func() (R, error)) (R, error) {
	var none R
	write := c != nil
	if write && c.Attempt.Again {
		return none, engine.InDoubt("kine cannot look up an earlier attempt")
	}
	if err := e.usable(); err != nil {
		return none, err
	}
	refuse := engine.Unavailable
	if write {
		refuse = engine.InDoubt
	}
	before := e.failures.count()
	response, err := call()
	if ctx.Err() != nil {
		return none, ctx.Err()
	}
	if e.failures.count() != before {
		return none, refuse("the database failed during the request: " + e.failures.why())
	}
	if e.usable() != nil {
		return none, refuse(engine.ErrStopped.Error())
	}
	if err != nil {
		return none, err
	}
	return response, nil
}

// Range delegates to kine what it can read.
func (e *kineEngine) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	if err := checkRange(r); err != nil {
		return nil, err
	}
	// A linearizable read also satisfies a serializable request.
	r.Serializable = false
	return callKine(ctx, e, nil, func() (*pb.RangeResponse, error) { return e.KVServerBridge.Range(ctx, r) })
}

// Txn supports the transactions that Kubernetes uses, and rejects all others.
func (e *kineEngine) Txn(ctx context.Context, c *engine.Call, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	if err := checkTxn(r); err != nil {
		return nil, err
	}
	r, added := withElse(r)
	response, err := callKine(ctx, e, c, func() (*pb.TxnResponse, error) { return e.txn(ctx, r) })
	if err != nil {
		return nil, err
	}
	if response.Succeeded {
		e.ack(response.Header)
	} else if added {
		response.Responses = nil
	}
	return response, nil
}

func (e *kineEngine) txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	if len(r.Compare) == 0 {
		return e.getAndDelete(ctx, r.Success[1].GetRequestDeleteRange())
	}
	response, err := e.KVServerBridge.Txn(ctx, r)
	if err != nil {
		return nil, err
	}
	return plausibleTxn(r, response)
}

// Compact delegates to kine, which compacts on its own schedule.
func (e *kineEngine) Compact(
	ctx context.Context, c *engine.Call, r *pb.CompactionRequest,
) (*pb.CompactionResponse, error) {
	return callKine(ctx, e, c, func() (*pb.CompactionResponse, error) { return e.KVServerBridge.Compact(ctx, r) })
}

// Status delegates to kine.
func (e *kineEngine) Status(ctx context.Context, r *pb.StatusRequest) (*pb.StatusResponse, error) {
	return callKine(ctx, e, nil, func() (*pb.StatusResponse, error) { return e.KVServerBridge.Status(ctx, r) })
}

// LeaseGrant delegates to kine if the TTL fits its column.
func (e *kineEngine) LeaseGrant(
	ctx context.Context, _ *engine.Call, r *pb.LeaseGrantRequest,
) (*pb.LeaseGrantResponse, error) {
	if err := checkTTL(r.TTL); err != nil {
		return nil, err
	}
	return e.KVServerBridge.LeaseGrant(ctx, r)
}

// DeleteRange delegates to kine, which rejects it.
func (e *kineEngine) DeleteRange(
	ctx context.Context, _ *engine.Call, r *pb.DeleteRangeRequest,
) (*pb.DeleteRangeResponse, error) {
	return e.KVServerBridge.DeleteRange(ctx, r)
}

// LeaseRevoke delegates to kine, which rejects it.
func (e *kineEngine) LeaseRevoke(
	ctx context.Context, _ *engine.Call, r *pb.LeaseRevokeRequest,
) (*pb.LeaseRevokeResponse, error) {
	return e.KVServerBridge.LeaseRevoke(ctx, r)
}

// LeaseTimeToLive delegates to kine, which rejects it.
func (e *kineEngine) LeaseTimeToLive(
	ctx context.Context, _ *engine.Call, r *pb.LeaseTimeToLiveRequest,
) (*pb.LeaseTimeToLiveResponse, error) {
	return e.KVServerBridge.LeaseTimeToLive(ctx, r)
}

// LeaseLeases delegates to kine, which rejects it.
func (e *kineEngine) LeaseLeases(
	ctx context.Context, _ *engine.Call, r *pb.LeaseLeasesRequest,
) (*pb.LeaseLeasesResponse, error) {
	return e.KVServerBridge.LeaseLeases(ctx, r)
}

// ack records the revision of a write that is about to be acknowledged.
func (e *kineEngine) ack(h *pb.ResponseHeader) {
	revision := h.GetRevision()
	for {
		acked := e.acked.Load()
		if revision <= acked || e.acked.CompareAndSwap(acked, revision) {
			return
		}
	}
}
