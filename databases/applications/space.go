package applications

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/internal/disk"
	"kineshim/internal/health"
	"kineshim/internal/health/observed"
	"kineshim/internal/process/loglimit"
	"kineshim/internal/timers"
	"kineshim/postgres/admin"
	"kineshim/postgres/pgproxy"
)

const (
	// abortWithin is how long an aborted statement may take to return its space on both servers.
	abortWithin = time.Second
	// slackBytes is the growth, or the size of temporary files, for which no database is blamed.
	slackBytes = 4 << 20
	// measureTimeout limits a measurement of the databases. While writes are stopped, there is one
	// every measureEvery, and whenever the free space has changed by slackBytes.
	measureTimeout, measureEvery = 2 * time.Second, 5 * time.Second
	// settleFor is how long a disk must stay above its stop mark for writes to resume below its resume
	// mark. It may have been between the two before the shortage.
	settleFor = time.Minute
)

// spaceGuard stops applications before they fill a disk. It only closes and restricts connections in
// the relay, so it stores nothing and interrupts no commit. It also runs on the standby, whose first
// sessions after a promotion are therefore restricted too.
type spaceGuard struct {
	self      string
	disks     func() map[string]disk.State
	primary   func() bool
	usages    func(context.Context) ([]admin.DatabaseUsage, error)
	ownUsage  func(context.Context) (admin.OwnUsage, error)
	tempFiles func() (map[int]int64, error)
	// directorySizes measures what belongs to no database.
	directorySizes func() (map[string]int64, error)
	// record adds an event to the history.
	record   func(code health.Code, summary string)
	relay    *pgproxy.Relay
	log      *slog.Logger
	logLimit *loglimit.Limiter

	// input is locked while applications' input is held back.
	input sync.RWMutex
	// failing is nil unless writes are stopped.
	failing atomic.Pointer[observed.LowSpace]

	mu sync.Mutex // guards shortAt
	// shortAt is when each server's disk was last below its stop mark.
	shortAt map[string]time.Time

	// Only run uses the fields below.

	// smallest is each database's lowest size since writes were stopped. Those in refused have grown,
	// or are in filled.
	smallest map[string]int64
	refused  []string
	// smallestDirectories has the same for the directories that belong to no database.
	smallestDirectories map[string]int64
	// filled has the growing directory for each database that was refused for being active.
	filled map[string]string
	// writers were writing when writes were stopped.
	writers      []string
	measuredAt   time.Time
	measuredFree int64
	// abortedBytes of temporary files are about to be freed. The file system may show that late.
	abortedBytes int64
	abortedAt    time.Time
	// spilling: there are temporary files, and little space.
	spilling bool
}

func (s *Server) newSpaceGuard(relay *pgproxy.Relay) *spaceGuard {
	return &spaceGuard{
		self: s.Config.Name, disks: s.Machines.Disks, primary: s.Gate.Admits, usages: s.Postgres.DatabaseUsages,
		ownUsage: s.Postgres.OwnUsage, tempFiles: s.Postgres.TempFiles, record: s.RecordEvent,
		directorySizes: s.directorySizes,
		relay:          relay, log: s.Log, logLimit: loglimit.New(loglimit.EveryMinute), shortAt: map[string]time.Time{},
	}
}

// pause is pgproxy.Config.Pause.
func (s *Server) pause(ctx context.Context) {
	s.pacer.pause(ctx)
	s.space.input.RLock()
	defer s.space.input.RUnlock()
}

func (g *spaceGuard) run(ctx context.Context) {
	for {
		g.check(ctx)
		every := watchEvery
		if open, _ := g.relay.Count(); open > 0 || g.disks()[g.self].NearStop() {
			every = disk.NearEvery
		}
		if g.spilling {
			every = spillingEvery
		}
		if !timers.Sleep(ctx, timers.Align(every)) {
			return
		}
	}
}

func (g *spaceGuard) stopped() bool { return g.failing.Load() != nil }

// lack describes what a server's disk lacks; "": nothing. Only a disk that has recently been short
// must reach its resume mark.
func (g *spaceGuard) lack(name string, d disk.State) string {
	g.mu.Lock()
	defer g.mu.Unlock()

	if d.StopsApplications(false) != "" {
		g.shortAt[name] = time.Now()
	}
	return d.StopsApplications(g.stopped() && time.Since(g.shortAt[name]) < settleFor)
}

// shortages describes the disks that lack space, even if this server's gets some bytes back.
func (g *spaceGuard) shortages(returning int64) (all []observed.Shortage) {
	for name, d := range g.disks() {
		if name == g.self && !d.Low {
			d.Free += returning
		}
		if lack := g.lack(name, d); lack != "" {
			all = append(all, observed.Shortage{Server: name, Lack: lack})
		}
	}
	slices.SortFunc(all, func(a, b observed.Shortage) int { return cmp.Compare(a.Server, b.Server) })
	return all
}

// check takes the mildest step that leaves enough space.
func (g *spaceGuard) check(ctx context.Context) {
	g.abortSpilling()
	short := g.shortages(0)
	switch {
	case len(short) > 0 && g.stopped():
		change := g.disks()[g.self].Free - g.measuredFree
		if max(change, -change) > slackBytes || time.Since(g.measuredAt) > measureEvery {
			g.restrict(ctx, short)
		}
	case len(short) > 0:
		if time.Since(g.abortedAt) > abortWithin || len(g.shortages(g.abortedBytes)) > 0 {
			g.stop(ctx)
		}
	case g.stopped():
		g.relay.Restrict(nil)
		g.failing.Store(nil)
		g.log.Info("disk space is available again: applications may write")
	}
}

// measure returns nothing on a standby, or if it fails. Writes are stopped even then.
func (g *spaceGuard) measure(ctx context.Context) []admin.DatabaseUsage {
	if !g.primary() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	all, err := g.usages(ctx)
	g.warn(err)
	return all
}

func (g *spaceGuard) warn(err error) {
	if err != nil && g.logLimit.Allow(time.Now(), "measure", "").Due {
		g.log.Warn("can't measure the applications' databases", "error", err)
	}
}

// stop lets short writes finish, and aborts long ones. Unless that frees enough, it stops all.
func (g *spaceGuard) stop(ctx context.Context) {
	g.input.Lock()
	defer g.input.Unlock()
	g.smallest = map[string]int64{}
	g.smallestDirectories = map[string]int64{}
	g.filled = map[string]string{}
	g.refused = nil
	g.writers = nil
	for end := time.Now().Add(abortWithin); time.Now().Before(end) && ctx.Err() == nil; {
		g.abortSpilling()
		for _, d := range g.measure(ctx) {
			if len(d.Writing) > 0 {
				g.writers = append(g.writers, d.Name)
				g.relay.CloseBackends(d.Writing, "disk space is low, and database "+d.Name+" is writing")
			}
		}
		timers.Sleep(ctx, disk.NearEvery)
		if len(g.shortages(0)) == 0 {
			return
		}
	}
	g.restrict(ctx, g.shortages(0))
	g.log.Warn("disk space is low: applications' databases are read-only", "why", *g.failing.Load())
}

// restrict makes sessions read-only. Clients can override that, and some drivers always do, so it
// refuses those of a database that still grows.
func (g *spaceGuard) restrict(ctx context.Context, short []observed.Shortage) {
	if g.primary() {
		g.measuredAt = time.Now()
		g.measuredFree = g.disks()[g.self].Free
	}
	all := g.measure(ctx)
	refusedBefore := len(g.refused)
	for _, d := range all {
		g.smallest[d.Name] = min(d.Bytes, cmp.Or(g.smallest[d.Name], d.Bytes))
		if d.Bytes > g.smallest[d.Name]+slackBytes && !slices.Contains(g.refused, d.Name) {
			g.refused = append(g.refused, d.Name)
			g.log.Warn("disk space is low, and a database keeps growing: refusing its connections", "database", d.Name)
		}
	}
	g.refuseActive(all, len(g.refused) > refusedBefore)

	g.relay.Restrict(&pgproxy.Restriction{Refused: g.refused})
	g.failing.Store(g.describe(ctx, short, all))
}
