package applications

import (
	"context"
	"log/slog"
	"time"

	"kineshim/internal/disk"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/internal/netio/pgwire"
	"kineshim/internal/process/loglimit"
	"kineshim/internal/timers"
	"kineshim/postgres/pgproxy"
	"kineshim/postgres/pgshared"
)

const (
	// sharedEvery is the time between two measurements while applications are connected. A full lock table
	// delays Kubernetes' writes for that long, and after three seconds the primary would give up its role.
	sharedEvery = 250 * time.Millisecond
	// confirmAfter is the time until a measurement is repeated that found the lock table full.
	confirmAfter = 50 * time.Millisecond
	// sharedTimeout limits a check. It is long, because a timeout costs the session.
	sharedTimeout = 10 * time.Second
	// maxBlindChecks is how many checks in a row may fail for lack of memory, which takes a second or two.
	maxBlindChecks = 4
)

// sharedGuard disconnects a database that exhausts what all of them share. Like spaceGuard, it only acts
// in the relay. So it interrupts no commit, and kineshim's own sessions, such as dumps, are never blamed.
type sharedGuard struct {
	meter     *pgshared.Meter
	relay     *pgproxy.Relay
	primary   func() bool
	disk      func() disk.State
	offenders *offenders
	log       *slog.Logger
	logLimit  *loglimit.Limiter

	// Only run uses the fields below.

	queue notifyQueue
	// suspect had the most locks in a full table at the last check.
	suspect     string
	blindChecks int
}

func (s *Server) newSharedGuard(relay *pgproxy.Relay) *sharedGuard {
	return &sharedGuard{
		meter: &pgshared.Meter{Process: s.Postgres.Process}, relay: relay, primary: s.Gate.Admits,
		disk:      func() disk.State { return s.Machines.Disks()[s.Config.Name] },
		offenders: &offenders{record: s.RecordEvent},
		log:       s.Log, logLimit: loglimit.New(loglimit.EveryMinute),
	}
}

// run checks until ctx is canceled.
func (g *sharedGuard) run(ctx context.Context) {
	defer g.meter.Close()
	for {
		// A measurement also frees the queue's files after the last listener has left.
		open, _ := g.relay.Count()
		inUse := g.primary() && (open > 0 || g.queue.bytes > 0)
		err := g.check(ctx, inUse)
		if inUse && ctx.Err() == nil {
			g.noteOutcome(err)
		}

		pause := timers.Align(watchEvery)
		if inUse {
			pause = timers.Align(sharedEvery)
		}
		if g.suspect != "" {
			pause = confirmAfter
		}
		if !timers.Sleep(ctx, pause) {
			return
		}
	}
}

// check keeps its session open even on a standby, because an application may fill the lock table within
// milliseconds of a promotion.
func (g *sharedGuard) check(ctx context.Context, inUse bool) error {
	ctx, cancel := context.WithTimeout(ctx, sharedTimeout)
	defer cancel()

	suspect := g.suspect
	g.suspect = ""
	if err := g.meter.Connect(ctx); err != nil || !inUse {
		return err
	}
	usage, err := g.meter.Measure(ctx)
	if err != nil {
		return err
	}

	g.checkQueue(usage)
	g.checkPredicateLocks(usage.PredicateLocks)
	return g.checkLocks(ctx, usage.Locks, suspect)
}

// noteOutcome closes all sessions if the lock table stays too full to be examined, as when the guard has
// lost its own session. The alternative is a failover, which would close them too.
func (g *sharedGuard) noteOutcome(err error) {
	if err != nil && g.logLimit.Allow(time.Now(), "measure", "").Due {
		g.log.Warn("can't measure the applications' locks and notifications", "error", err)
	}

	if !pgwire.IsOutOfMemory(err) {
		g.blindChecks = 0
		return
	}
	g.blindChecks++
	if g.blindChecks == maxBlindChecks {
		const why = "PostgreSQL was out of shared memory, and couldn't show who held the locks"
		g.relay.CloseAll(why)
		g.offenders.record(healthcode.DatabaseDisconnected, "kineshim disconnected all databases: "+why)
		g.blindChecks = 0
	}
}

// disconnect closes all sessions of a database, given those that are at fault.
func (g *sharedGuard) disconnect(database string, sessions []int, what observed.SharedResource) {
	why := deed(what)
	if refusal, isNew := g.offenders.add(database, sessions, what, time.Now()); isNew {
		g.relay.Suspend(database, refusal, why)
		g.log.Warn("disconnected a database", "database", database, "why", why, "refusedFor", refusal)
	}
	g.relay.CloseBackends(sessions, why) // Suspend spares an operator's
}
