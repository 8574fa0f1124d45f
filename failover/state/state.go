// Package state is everything that a data node knows, as one value. It has no locks, goroutines,
// I/O or clock: methods are events, and get the time passed in. Input turns the value into what
// package decide needs.
//
// A State may be copied. Its slices and pointers are replaced, never modified.
package state

import (
	"time"

	"kineshim/failover/decide"
	"kineshim/internal/disk"
	"kineshim/internal/record"
)

// Setup is what doesn't change while the process runs.
type Setup struct {
	Self, Other, Witness string
	// Founder: this node creates the cluster's first database.
	Founder bool
	Timing  decide.Timing
	// UnpacedScrubs makes requested scrubs read without pauses. It is only for tests: on saturated
	// cores, such a scrub can delay replication enough to disarm failover.
	UnpacedScrubs bool
	// AlwaysRewinds is only for tests, whose clusters are so small that a clone transfers less.
	AlwaysRewinds bool
}

// State is a data node's knowledge.
type State struct {
	Setup
	Started time.Time

	Postgres Postgres
	Run
	Tenure Tenure
	// token is the newest one.
	token Token

	Peer       Peer
	Leadership Leadership
	Requests   Requests
	VIPs       VIPHealth
	Failovers  Failovers
	Scrubs     Scrubs
	Repairs    Repairs
	Rebuild    Rebuild
	Reindexing Reindexing
	delays     delays
	suspends   suspends

	// Plan is the last decision, and NotArmed why a failover would not have succeeded then.
	Plan     decide.Plan
	NotArmed []string
	// Lanes tracks the actions that carry out the plan.
	Lanes [3]Lane
}

// Env is what a decision needs from sources that keep their own state. It is read again each time.
type Env struct {
	Now    time.Time
	Raft   RaftStatus
	Record *record.Record
	// Confirmed and Pairing are the gate's; see decide.Input.
	Confirmed, Pairing bool
	// Reenrolled is as in decide.Input.
	Reenrolled bool
	// SessionAlive: the sentinel session is. Solo: kineshim acknowledges commits itself.
	SessionAlive, Solo bool
	EngineFailed       bool
	// KeepData: the data directory holds lost writes, and must be set aside instead of deleted.
	KeepData bool
	Disk     disk.State
}

// New returns the state of a process that has just started.
func New(setup Setup, now time.Time) State {
	s := State{Setup: setup, Started: now, Repairs: Repairs{requests: 1}}
	s.Standby.UnstreamedSince, s.Postgres.DownSince, s.Leadership.LeaderSeenAt = now, now, now
	return s
}

// Note applies the environment, and must precede Input. It reports whether this node has just
// become the Raft leader.
func (s *State) Note(env *Env) (elected bool) {
	// The engine may have seen an interrupted commit, so the next one starts only after another
	// barrier. The failed engine stays the current one until then, so this happens once.
	if session := &s.Primary.Session; env.EngineFailed && session.Engine {
		session.Engine, session.EpochCommitted = false, false
		s.Primary.SuspectCatalogs(env.Now) // a failed lookup may be why a write has failed
	}

	// Stopping the engine may interrupt a commit too, so an abandoned handover needs another barrier.
	handsOver := s.Requests.SwitchTo != "" || s.Requests.Migrating
	if session := &s.Primary.Session; session.StoppedForHandover && !handsOver {
		session.StoppedForHandover, session.EpochCommitted = false, false
	}

	s.suspends.note(env.Now, env.Raft.Uptime)
	s.noteSplit(&env.Raft)
	s.notePeerDamage(env)
	s.endOutdatedForce(env.Now)
	return s.Leadership.note(&env.Raft, s.Timing.Silence, env.Now)
}

// Changes are the consequences of a decision that are logged.
type Changes struct {
	// Silence: Peer.Silent has changed. Relief: so has Plan.Relief.
	Silence, Relief bool
	// SwitchoverFailed is the target of a switchover that was aborted.
	SwitchoverFailed string
	// SwitchoverBegan: for the reason in Plan.Switch.
	SwitchoverBegan bool
	// HandoverCounted is true if that switchover has changed Postgres.Data.Repair, which must be
	// stored.
	HandoverCounted bool
}

// Decide replaces Plan, and advances everything that depends on it.
func (s *State) Decide(in *decide.Input, now time.Time) (c Changes) {
	s.verifyWAL(in)
	if in.WAL == decide.LacksWAL {
		s.Run.Verification.lackedAt = now
	}

	plan := decide.Decide(in)
	c.Relief = plan.Relief != s.Plan.Relief
	s.Plan, s.NotArmed = plan, append(s.unresponsivePrimary(in), decide.NotArmed(in)...)
	s.delays.note(in, s.Peer.lsn(), now)
	s.Tenure.notePlan(&plan, in)
	s.Failovers.countRecorded(in.Record, s.Self)

	silent := in.Peer.Silent > in.Timing.Silence
	c.Silence, s.Peer.Silent = silent != s.Peer.Silent, silent
	// Time without streaming counts only while the primary serves.
	if !s.Standby.UnstreamedSince.IsZero() && !in.PeerServes() {
		s.Standby.UnstreamedSince = now
	}

	s.forgetWaiver(in)
	c.SwitchoverFailed = s.Requests.endSwitchover(in, now)
	c.SwitchoverBegan = plan.Switch != "" && s.Requests.beginAutomaticSwitchover(s.Other, plan.Switch, now)
	c.HandoverCounted = c.SwitchoverBegan && s.countHandover(plan.Switch, now)
	return c
}

// Calm reports whether the cluster is armed and there is nothing to do, so that polling can slow
// down.
func (s *State) Calm(in *decide.Input) bool {
	idle := s.Plan.Nothing() && in.Request == decide.OperatorRequest{}
	// A calm node may stop sending requests, and only a response verifies its WAL.
	armed := len(s.NotArmed) == 0 && !in.Local.UnverifiedSinceStart
	return idle && armed && in.Peer.Age <= in.Timing.Silence
}

// Since returns the time since t; 0 for the zero time, and more than 0 for any other.
func Since(now, t time.Time) time.Duration {
	if t.IsZero() {
		return 0
	}
	return max(time.Nanosecond, now.Sub(t))
}

// Failure tracks an operation that keeps failing.
type Failure struct {
	// Since is when the first of the consecutive failed attempts began; zero: the last one succeeded.
	Since time.Time
	Last  error
}

// Note takes the result of an attempt.
func (f *Failure) Note(err error, began time.Time) {
	if err == nil {
		*f = Failure{}
	} else if f.Last = err; f.Since.IsZero() {
		f.Since = began
	}
}
