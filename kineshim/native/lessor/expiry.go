package lessor

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"kineshim/internal/timers"
	"kineshim/kineshim/lease"
	"kineshim/kineshim/native/sequencer"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// finalSaveTimeout is how long SaveClock waits until the lease clock is stored.
const finalSaveTimeout = 300 * time.Millisecond

const (
	// confirmInterval is how often the lease clock is confirmed by a commit. An idle engine
	// confirms it without I/O.
	confirmInterval = 500 * time.Millisecond
	// confirmationsPerSave saves the clock once a second. With saveUnlessSent, a lease gains at
	// most 1.5 s from a failover.
	confirmationsPerSave = 2
	// saveTimeout limits an attempt to store the lease clock. Time that isn't stored extends leases
	// by the same amount.
	saveTimeout = 5 * time.Second

	// maxExpirySleep limits how late a new lease is noticed. No lease is shorter than lease.MinTTL.
	maxExpirySleep = time.Second
	// minExpirySleep limits how often an almost expired lease is checked while the lease clock is
	// paused.
	minExpirySleep = 10 * time.Millisecond
	// maxRevokesAtOnce and maxKeysAtOnce limit one round of expiry to the size of one batch, so
	// that it doesn't delay clients' writes. A lease with more keys is revoked alone, because its
	// keys are deleted in one revision.
	maxRevokesAtOnce = 64
	maxKeysAtOnce    = 1000
	// maxRevokePause limits the pause between two rounds of expiry.
	maxRevokePause = time.Second
	// revokeRetry is the pause after an error. The engine is then about to fail, or overloaded.
	revokeRetry = time.Second
)

// Run runs the lease clock, stores it while there are leases, and revokes expired leases, until ctx
// is done.
func (le *Lessor) Run(ctx context.Context) {
	k := leaseKeeper{
		leases: le.Keys.Leases, clock: le.Clock, log: le.Log, serves: le.Serves,
		commits: func(ctx context.Context) error {
			return le.Seq.Submit(ctx, nil, func(*sequencer.WriteTxn) error { return nil })
		},
		save:   le.saveUnlessSent,
		expire: le.expire,
	}
	k.run(ctx)
}

// saveUnlessSent stores the lease clock, unless a batch has just done so.
func (le *Lessor) saveUnlessSent(ctx context.Context, now time.Duration) error {
	if now-le.Seq.SentLeaseClock() < confirmInterval {
		return nil
	}
	return le.Store.SaveLeaseClock(ctx, now)
}

// expire revokes a lease if it still exists and is expired when the operation's turn comes.
func (le *Lessor) expire(ctx context.Context, id int64) error {
	return le.Seq.Submit(ctx, nil, func(t *sequencer.WriteTxn) error {
		if _, remaining, ok := le.Keys.Leases.Get(id); !ok || remaining > 0 {
			return nil
		}
		return le.revoke(t, id)
	})
}

// leaseKeeper runs the lease clock and expires leases in the background.
type leaseKeeper struct {
	leases *lease.Table
	clock  *lease.Clock
	log    *slog.Logger
	// serves reports whether clients could renew their leases now.
	serves func() bool
	// commits returns nil when everything that the engine has accepted so far is durable.
	commits func(context.Context) error
	// save stores the lease clock.
	save func(context.Context, time.Duration) error
	// expire revokes an expired lease and returns when that is durable. Calls may overlap.
	expire func(ctx context.Context, id int64) error
}

// run returns when ctx is done and its goroutines have exited.
func (k *leaseKeeper) run(ctx context.Context) {
	var running sync.WaitGroup
	running.Go(func() { k.keepTime(ctx) })
	running.Go(func() { k.keepExpiring(ctx) })
	running.Wait()
}

// keepTime starts the lease clock, confirms it while the engine commits and answers clients, and
// stores it once a second while there are leases.
func (k *leaseKeeper) keepTime(ctx context.Context) {
	k.clock.Confirm()
	unsaved, failing := 0, false
	for timers.Sleep(ctx, timers.Align(confirmInterval)) {
		if !k.serves() || k.commits(ctx) != nil {
			continue // the clock is paused
		}
		k.clock.Confirm()
		if _, any := k.leases.Next(); !any {
			continue
		}
		if unsaved++; unsaved < confirmationsPerSave {
			continue
		}
		unsaved = 0
		err := k.saveClock(ctx)
		if err != nil && !failing && ctx.Err() == nil {
			k.log.Warn("the lease clock can't be stored; after a failover, leases would last longer", "error", err)
		}
		failing = err != nil
	}
}

func (k *leaseKeeper) saveClock(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()
	return k.save(ctx, k.clock.Now())
}

// keepExpiring revokes each lease when it expires.
func (k *leaseKeeper) keepExpiring(ctx context.Context) {
	for {
		wait := timers.Align(maxExpirySleep)
		if in, ok := k.leases.Next(); ok {
			wait = min(max(in, minExpirySleep), wait)
		}
		if !timers.Sleep(ctx, wait) {
			return
		}
		if !k.serves() { // the clock is paused, or is about to be
			if !timers.Sleep(ctx, confirmInterval) {
				return
			}
			continue
		}
		if err := k.revokeExpired(ctx); err != nil && ctx.Err() == nil {
			if !errors.Is(err, rpctypes.ErrGRPCNoSpace) { // CheckTombstones logs that, less often
				k.log.Warn("expired leases could not be revoked; retrying", "error", err)
			}
			timers.Sleep(ctx, revokeRetry)
		}
	}
}

// revokeExpired revokes all expired leases in rounds, pausing after each for as long as it took.
// However many leases expire at once, clients' writes keep at least half of PostgreSQL's capacity.
func (k *leaseKeeper) revokeExpired(ctx context.Context) error {
	for {
		round := k.nextRound()
		if len(round) == 0 {
			return nil
		}
		began := time.Now()
		if err := k.revokeAll(ctx, round); err != nil {
			return err
		}
		if !timers.Sleep(ctx, min(time.Since(began), maxRevokePause)) {
			return ctx.Err()
		}
	}
}

// nextRound returns the leases to revoke next, starting with those that expired first.
func (k *leaseKeeper) nextRound() []int64 {
	ids := k.leases.Expired(maxRevokesAtOnce)
	keys := 0
	for i, id := range ids {
		keys += k.leases.KeyCount(id)
		if keys > maxKeysAtOnce && i > 0 {
			return ids[:i]
		}
	}
	return ids
}

// revokeAll revokes leases in parallel, so that they share batches.
func (k *leaseKeeper) revokeAll(ctx context.Context, ids []int64) error {
	errs := make([]error, len(ids))
	var running sync.WaitGroup
	for i, id := range ids {
		running.Go(func() { errs[i] = k.expire(ctx, id) })
	}
	running.Wait()
	for _, err := range errs {
		if err != nil {
			return err // the others have the same cause
		}
	}
	return nil
}

// SaveClock stores the lease clock, so that a planned shutdown doesn't extend any lease. A failure
// loses nothing.
func (le *Lessor) SaveClock() {
	if _, any := le.Keys.Leases.Next(); !any {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), finalSaveTimeout)
	defer cancel()
	if err := le.Store.SaveLeaseClock(ctx, le.Clock.Now()); err != nil {
		le.Log.Debug("the lease clock was not stored when the engine stopped; leases last a little longer", "error", err)
	}
}
