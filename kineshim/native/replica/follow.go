package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"kineshim/internal/damage"
	"kineshim/internal/timers"
	"kineshim/kineshim/auth"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/native/keyspace"
	rpc "kineshim/proto"
)

const (
	// followRetryDelay is the pause after a failed round of following: short compared to a
	// failover.
	followRetryDelay = 50 * time.Millisecond
	// loadRetryDelay is the pause after a failed load. Loads fail, for example, while PostgreSQL is
	// being set up.
	loadRetryDelay = 500 * time.Millisecond
	// askInterval is how often the primary is asked whether it would accept a replica loaded from a
	// lagging table, unless the table has reached the primary's revision. If the table hasn't
	// changed for replayStallTimeout, the replica is loaded anyway.
	askInterval, replayStallTimeout = 10 * time.Second, time.Minute
	// refusalTimeout limits one such request. The primary waits for up to catchUpTimeout if the
	// table is ahead of it.
	refusalTimeout = catchUpTimeout + time.Second
)

// errRefused is returned for a replica that the primary refuses to stream to.
var errRefused = errors.New("the primary refused this replica")

// Run follows the primary whenever no engine serves here, until ctx is done.
func (r *Replica) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		r.mu.Lock()
		idle := r.idle
		r.mu.Unlock()
		select {
		case <-idle:
		case <-ctx.Done():
			return nil
		}
		r.round(ctx)
	}
	return nil
}

// round holds the role until following stops or an engine wants the role.
func (r *Replica) round(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r.mu.Lock()
	if r.wanted > 0 {
		r.mu.Unlock()
		return
	}
	r.stop = cancel
	r.mu.Unlock()
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.stop = nil
	}()
	select {
	case r.role <- struct{}{}:
		defer func() { <-r.role }()
	case <-ctx.Done():
		return
	}
	k := r.keys.Load()
	fresh := k == nil
	if fresh {
		err := r.awaitTable(ctx)
		if err == nil {
			k, err = r.loadStandby(ctx)
		}
		if damage.In(err).Scope != damage.None {
			r.cfg.Engine.Suspect(damage.FoundBy(damage.TableLoad, err))
		}
		if err != nil {
			r.log.Debug("loading the replica failed", "error", err)
			timers.Sleep(ctx, loadRetryDelay)
			return
		}
	}
	err := r.follow(ctx, k, fresh)
	for fresh && r.keys.Load() != k && !errors.Is(err, errRefused) && timers.Sleep(ctx, followRetryDelay) {
		// The primary doesn't answer yet. Loading the table again wouldn't help.
		err = r.follow(ctx, k, fresh)
	}
	switch {
	case fresh && r.keys.Load() != k: // it was never published
		k.Abandon()
	case errors.Is(err, errRefused):
		r.drop(k, err)
	}
	if ctx.Err() == nil {
		r.log.Debug("stopped following the primary", "error", err)
		timers.Sleep(ctx, followRetryDelay)
	}
}

// awaitTable returns when the primary would accept a replica loaded from this node's PostgreSQL. A
// standby that was down during a compaction must first replay enough WAL; a replica loaded earlier
// would be refused, after a possibly long load. If the primary is unreachable, or if replay makes
// no progress, loading is worth a try.
func (r *Replica) awaitTable(ctx context.Context) error {
	var last kinetable.Position
	moved := time.Now()
	for logged := false; ; logged = true {
		if _, ok := r.cfg.StandbyLife(); !ok {
			return errNotStreaming
		}
		r.continues.Store(true)
		end, err := r.table.End(ctx)
		if err != nil {
			return err
		}
		if end != last {
			last, moved = end, time.Now()
		}
		refused, needed := r.refuses(ctx, end)
		if refused == "" || time.Since(moved) > replayStallTimeout {
			return ctx.Err()
		}
		if !logged {
			r.log.Info("the replica will be loaded when PostgreSQL has caught up with the primary",
				"revision", end.Revision, "primary", needed, "why", refused)
		}
		for asked := time.Now(); time.Since(asked) < askInterval; {
			if !timers.Sleep(ctx, loadRetryDelay) {
				return ctx.Err()
			}
			if end, err := r.table.End(ctx); err != nil || needed > 0 && end.Revision >= needed {
				break
			}
		}
	}
}

// refuses asks the primary whether it would accept a replica that ends at a position. If not, it
// returns why, and the primary's revision if that is known.
func (r *Replica) refuses(ctx context.Context, end kinetable.Position) (why string, revision int64) {
	target, _ := r.cfg.Primary()
	if target == "" {
		return "", 0
	}
	conn, err := r.cfg.Conn(target)
	if err != nil {
		return "", 0
	}
	lineage, err := r.table.Lineage(ctx)
	if err != nil {
		return "", 0
	}
	ctx, cancel := context.WithTimeout(ctx, refusalTimeout)
	defer cancel()
	stream, err := rpc.NewReplicationClient(conn).Follow(ctx, &rpc.FollowRequest{
		Lineage: lineage, Row: end.ID, Revision: end.Revision,
	})
	if err != nil {
		return "", 0
	}
	first, err := stream.Recv()
	if err != nil {
		return "", 0
	}
	return first.Refused, first.Revision
}

// loadStandby loads a replica from this node's PostgreSQL, which must stream from the primary
// throughout the load.
func (r *Replica) loadStandby(ctx context.Context) (*keyspace.Keyspace, error) {
	life, ok := r.cfg.StandbyLife()
	if !ok {
		return nil, errNotStreaming
	}
	// Any commit that this PostgreSQL has is the primary's, or it couldn't stream. And it hasn't been
	// rewound since the spare was loaded, because each start is checked before it counts as streaming.
	k := r.spare.Swap(nil)
	if k == nil {
		err := damage.Confirm(ctx, damage.Keys, func() (err error) {
			k, err = r.load(ctx, r.table)
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	k.SetTable(r.standbyTable())
	if now, ok := r.cfg.StandbyLife(); !ok || now != life {
		k.Abandon()
		return nil, errors.New("PostgreSQL restarted or stopped streaming during the load")
	}
	return k, nil
}

// load reads a new keyspace from this node's table, and verifies it.
func (r *Replica) load(ctx context.Context, table *kinetable.Reader) (*keyspace.Keyspace, error) {
	began := time.Now()
	// Before the load, so that a history which begins meanwhile isn't mistaken for this one.
	lineage, err := table.Lineage(ctx)
	if err != nil {
		return nil, err
	}
	k := r.cfg.Engine.NewKeyspace(r.log)
	k.Lineage.Store(lineage)
	_, meta, err := k.Load(ctx, table.Load)
	if err != nil {
		return nil, err
	}
	k.Begin(meta)
	r.log.Info("loaded the replica", "revision", meta.Revision, "keys", k.Index.Keys(), "verified", meta.Digest.Known,
		"took", time.Since(began).Round(time.Millisecond))
	return k, nil
}

// follow applies the primary's commits until the stream is closed or ctx is done.
func (r *Replica) follow(ctx context.Context, k *keyspace.Keyspace, fresh bool) error {
	target, changed := r.cfg.Primary()
	for target == "" {
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
		target, changed = r.cfg.Primary()
	}
	conn, err := r.cfg.Conn(target)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() { // exits with this call
		select {
		case <-k.Gone: // by Drop, which doesn't hold the role
			cancel()
		case <-ctx.Done():
		}
	}()
	stream, err := rpc.NewReplicationClient(conn).Follow(ctx, &rpc.FollowRequest{
		Lineage: k.Lineage.Load(), Row: k.CommittedID(), Revision: k.Committed(),
		Digest: new(k.Index.Digest()), Engine: k.Source.Load(),
	})
	if err != nil {
		return err
	}
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	if first.Refused != "" {
		return fmt.Errorf("%w: %s", errRefused, first.Refused)
	}
	k.Lineage.Store(first.Lineage)
	k.Source.Store(first.Engine)
	r.reached.Store(0)
	s := keyspace.NewSweeper(k)
	defer s.Close()
	for m := first; ; {
		if err := apply(k, m); err != nil {
			return fmt.Errorf("%w: %w", errRefused, err)
		}
		s.Sweep(min(m.Swept, k.Compacted())) // what is readable here stays, however far ahead the primary is
		if m == first && fresh {
			r.keys.Store(k)
		}
		if m == first {
			r.log.Info("following the primary", "from", target, "revision", k.Committed())
		}
		if m, err = stream.Recv(); err != nil {
			return err
		}
	}
}

// apply applies one message. After an error the replica must be dropped.
func apply(k *keyspace.Keyspace, m *rpc.FollowResponse) error {
	if len(m.Access) > 0 { // before the commits become visible
		s, err := auth.Unmarshal(m.Access)
		if err != nil {
			return err
		}
		k.SetAccess(s)
	}
	x := k.NewApplier(len(m.Commits))
	for _, c := range m.Commits {
		for _, e := range c.Events {
			var event mvccpb.Event
			if err := proto.Unmarshal(e.Event, &event); err != nil {
				return fmt.Errorf("revision %d: %w", c.Revision, err)
			}
			if event.Kv == nil || event.Kv.ModRevision != c.Revision {
				return fmt.Errorf("revision %d: its event has a different revision", c.Revision)
			}
			if err := x.Add(keyspace.Change{ID: e.Row, Deleted: event.Type == mvccpb.DELETE, KV: event.Kv}); err != nil {
				return fmt.Errorf("revision %d: %w", c.Revision, err)
			}
		}
	}
	if m.Revision < k.Index.HeadRevision() {
		return fmt.Errorf("the primary is at revision %d, the replica at %d", m.Revision, k.Index.HeadRevision())
	}
	if m.Revision > k.Committed() {
		x.Commit(m.Revision)
	}
	if m.Compacted > k.Compacted() {
		k.CompactedRev.Store(min(m.Compacted, k.Committed()))
	}
	return nil
}
