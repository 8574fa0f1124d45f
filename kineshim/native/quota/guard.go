package quota

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"kineshim/internal/process/loglimit"
	"kineshim/internal/timers"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/mvcc"
	"kineshim/kineshim/native/keyspace"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

const (
	checkInterval = time.Second
	// saveTimeout limits an attempt to store the state. The next check tries again.
	saveTimeout = 5 * time.Second
)

// Config holds the dependencies of a Guard.
type Config struct {
	Keys *keyspace.Keyspace
	// Stored is the table's state, and Save replaces it.
	Stored kinetable.QuotaState
	Save   func(context.Context, kinetable.QuotaState) error
	// Memory must not block.
	Memory func() Memory
	// Compact commits a compaction. Only Run calls it.
	Compact func(ctx context.Context, revision int64) error
	// HasRetention means that the engine compacts regularly, so that no client has to.
	HasRetention bool
	Log          *slog.Logger
}

// Guard applies the limits for one engine. The caller runs Run in a goroutine. Any goroutine may call the
// other methods.
type Guard struct {
	Config
	limits atomic.Pointer[limits]
	usage  atomic.Pointer[Usage]
	// full is the last result of limits.isFull.
	full atomic.Bool

	// These belong to Run, as does Stored.
	uncompacted uncompacted
	logLimit    *loglimit.Limiter
}

// Usage is the result of the last check.
type Usage struct {
	Size   mvcc.Size
	Memory Memory
	// LimitBytes is the size of the existing keys from which new ones are refused. HasAllowance means that
	// it is more than Memory warrants.
	LimitBytes   int64
	HasAllowance bool
	// NearLimit is also true beyond the limit.
	NearLimit, Refusing bool
	// Uncompacted is how long clients have been writing without compacting; 0 unless that is a problem.
	Uncompacted time.Duration
}

// New returns a guard whose limits apply at once. The keyspace must be loaded.
func New(c Config) *Guard {
	g := &Guard{Config: c, logLimit: loglimit.New(loglimit.EveryMinute)}
	now := time.Now()
	g.uncompacted = uncompacted{
		minutes: c.Stored.UncompactedMinutes, compacted: c.Stored.CompactedRevision,
		committed: c.Keys.Committed(), countedAt: now,
	}

	baseline := c.Stored.BaselineBytes
	if baseline == kinetable.NoBaseline {
		baseline = c.Keys.Size().Total()
	}
	g.limits.Store(&limits{baseline: baseline})
	g.usage.Store(new(Usage))
	g.check(now)
	return g
}

// Usage returns the result of the last check, which is at most a second old while commits succeed.
func (g *Guard) Usage() Usage { return *g.usage.Load() }

// Run checks the size, compacts if necessary, and stores the state, until ctx is done.
func (g *Guard) Run(ctx context.Context) {
	for {
		g.warnOf(ctx, "the state of the memory quota can't be stored; retrying", g.save(ctx))

		// The standby and most watches have received this revision by the time it may be compacted.
		settled := g.Keys.Committed()
		if !timers.Sleep(ctx, timers.Align(checkInterval)) {
			return
		}

		g.check(time.Now())
		g.warnOf(ctx, "the compaction to free memory failed; retrying", g.compact(ctx, settled))
	}
}

// warnOf logs an error, if there is one.
func (g *Guard) warnOf(ctx context.Context, message string, err error) {
	if err == nil || ctx.Err() != nil {
		return
	}
	if line := g.logLimit.Allow(time.Now(), message, ""); line.Due {
		g.Log.Warn(message, "error", err, "suppressed", line.Suppressed)
	}
}

// check updates the limits and the usage.
func (g *Guard) check(now time.Time) {
	size := g.Keys.Size()
	l := limits{memory: g.Memory(), baseline: g.limits.Load().baseline}
	if l.endsBaseline(size) {
		l.baseline = 0
	}
	g.limits.Store(&l)
	g.full.Store(l.isFull(size, g.full.Load()))

	u := Usage{
		Size: size, Memory: l.memory, LimitBytes: l.effective(), HasAllowance: l.effective() > l.regular(),
		NearLimit: l.warns(size), Refusing: g.refuses(size),
	}
	g.uncompacted.observe(g.Keys.Committed(), g.Keys.Compacted(), now)
	if !g.HasRetention && g.uncompacted.isOverdue(size.History, l.regular()) {
		u.Uncompacted = time.Duration(g.uncompacted.minutes) * time.Minute
	}

	switch before := g.usage.Swap(&u); {
	case u.Refusing && !before.Refusing:
		g.Log.Warn("the keys have reached their memory limit: new keys are refused", "keyBytes", size.Keys,
			"historyBytes", size.History, "limitBytes", u.LimitBytes, "smallerServer", l.memory.Server)
	case !u.Refusing && before.Refusing:
		g.Log.Info("the keys are below their memory limit again: new keys are accepted", "keyBytes", size.Keys)
	}
}

// compact compacts the older half of the history if the size calls for that, and all of it up to the
// settled revision if that is urgent.
func (g *Guard) compact(ctx context.Context, settled int64) error {
	l, size := g.limits.Load(), g.Keys.Size()
	compacted := max(g.Keys.Compacted(), 0)
	// Rows that are compacted already may free enough.
	isDeleting := max(g.Keys.SweptRev.Load(), 0) < compacted
	if !l.needsCompaction(size) || isDeleting || settled <= compacted {
		return nil
	}

	revision := settled
	if !l.isOverCeiling(size) {
		revision -= (settled - compacted) / 2
	}
	err := g.Compact(ctx, revision)
	if errors.Is(err, rpctypes.ErrGRPCCompacted) { // a client was faster
		return nil
	}
	if err != nil {
		return err
	}

	g.uncompacted.compacted = revision
	if line := g.logLimit.Allow(time.Now(), "compacted", ""); line.Due {
		g.Log.Warn("the history was compacted to free memory", "revision", revision, "historyBytes", size.History,
			"limitBytes", l.effective(), "suppressed", line.Suppressed)
	}
	return nil
}

// save stores the state if it has changed. While Kubernetes compacts, it doesn't.
func (g *Guard) save(ctx context.Context) error {
	state := kinetable.QuotaState{BaselineBytes: g.limits.Load().baseline}
	if !g.HasRetention && g.uncompacted.isLong() {
		state.UncompactedMinutes, state.CompactedRevision = g.uncompacted.minutes, g.uncompacted.compacted
	}
	if state == g.Stored {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()
	if err := g.Save(ctx, state); err != nil {
		return err
	}
	g.Stored = state
	return nil
}
