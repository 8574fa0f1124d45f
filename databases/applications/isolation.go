package applications

import (
	"context"
	"fmt"
	"sync"
	"time"

	"kineshim/internal/disk"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/internal/timers"
	"kineshim/postgres/pgproxy"
	"kineshim/postgres/postmaster"
)

const (
	// watchEvery is the time between two checks of the other server, and of disks with plenty of space.
	watchEvery = 500 * time.Millisecond
	// reportKillFor is how long a kill for memory stays in the status.
	reportKillFor = 24 * time.Hour
)

// Machines is what this node knows about both servers.
type Machines interface {
	// Disks returns the disks of the servers that respond, by name.
	Disks() map[string]disk.State
	// PeerLost tests whether the other server's machine is lost, which may take seconds.
	PeerLost() bool
	// PeerCollations returns whether the other server last reported that it serves, and outdated indexes.
	PeerCollations() (serving, outdated bool)
}

// isolate keeps applications from hurting each other, until ctx is canceled.
func (s *Server) isolate(ctx context.Context, relay *pgproxy.Relay) error {
	var all sync.WaitGroup
	all.Go(func() { s.space.run(ctx) })
	all.Go(func() { s.shared.run(ctx) })
	all.Go(func() { s.closeLostClients(ctx, relay) })
	all.Go(func() { s.attributeKills(ctx, relay) })
	all.Wait()
	return nil
}

// closeLostClients probes the clients once for each loss of the other server. Addresses wouldn't show
// which of them ran there: pods have their own, or come through a proxy rule.
func (s *Server) closeLostClients(ctx context.Context, relay *pgproxy.Relay) {
	for wasLost := false; timers.Sleep(ctx, timers.Align(watchEvery)); {
		open, _ := relay.Count()
		lost := open > 0 && s.Machines.PeerLost()
		if lost && !wasLost {
			relay.CloseDead(ctx)
		}
		wasLost = lost
	}
}

// killedQuery is a kill for memory whose database is known.
type killedQuery struct {
	kill     *postmaster.MemoryKill
	database string
}

// attributeKills looks up the database of each killed process, while the relay still remembers it.
func (s *Server) attributeKills(ctx context.Context, relay *pgproxy.Relay) {
	var last *postmaster.MemoryKill
	for timers.Sleep(ctx, timers.Align(watchEvery)) {
		kill := s.Postgres.Process.LastMemoryKill()
		if kill == last {
			continue
		}
		last = kill
		if database := relay.DatabaseOf(kill.PID); database != "" {
			s.killed.Store(&killedQuery{kill, database})
			s.Log.Warn("out of memory: the killed process ran an application's query", "pid", kill.PID, "database", database)
		}
	}
}

// MemoryCondition returns the result of the check OutOfMemory. s may be nil.
func (s *Server) MemoryCondition(self string, process *postmaster.Supervisor) health.Condition {
	kill := process.LastMemoryKill()
	if kill == nil || time.Since(kill.At) > reportKillFor {
		return health.Pass(healthcode.OutOfMemory, self)
	}

	victim := observed.MemoryKill{PID: kill.PID, LogPath: process.LogPath()}
	if s != nil {
		if query := s.killed.Load(); query != nil && query.kill == kill {
			victim.Database = query.database
		}
	}
	c := health.Fail(healthcode.OutOfMemory, self, victim)
	c.At = kill.At
	return c
}

// SpaceCondition returns the result of the check DatabasesReadOnly. s may be nil.
func (s *Server) SpaceCondition(self string) health.Condition {
	if s != nil && s.space != nil && s.Gate.Closed() == "" {
		if low := s.space.failing.Load(); low != nil {
			return health.Fail(healthcode.DatabasesReadOnly, self, *low)
		}
	}
	return health.Pass(healthcode.DatabasesReadOnly, self)
}

// CheckSpace returns an error while a disk is too full for applications' writes. s may be nil.
func (s *Server) CheckSpace() error {
	if s == nil || s.space == nil {
		return nil
	}
	if short := s.space.shortages(0); len(short) > 0 {
		return fmt.Errorf("disk space is low: %s has %s", short[0].Server, short[0].Lack)
	}
	return nil
}

// CheckSpareSpace is CheckSpace with a margin, for work that must fail before it stops applications'
// writes. s may be nil.
func (s *Server) CheckSpareSpace() error {
	if s == nil || s.space == nil {
		return nil
	}
	for name, d := range s.space.disks() {
		if d.StopsApplications(true) != "" {
			return fmt.Errorf("disk space is low on %s, and the applications need the rest", name)
		}
	}
	return nil
}
