package state

import (
	"testing"
	"time"

	"kineshim/failover/decide"
	"kineshim/internal/record"
	"kineshim/internal/record/recordtest"
	"kineshim/postgres"
	pb "kineshim/proto"
)

// These are ages of the other node's position, a second after the local PostgreSQL has started.
const readSinceStartMs, readBeforeStartMs = 1, 5000

// restart starts PostgreSQL a second ago.
func (f *fixture) restart() {
	f.Postgres.Data = postgres.DataState{Exists: true, Complete: true, SystemID: 7, Timeline: 2}
	f.PostgresStarted(f.Now)
	f.wait(time.Second)
}

// streamsUpTo has the local standby stream, with WAL up to a position.
func (f *fixture) streamsUpTo(lsn record.LSN) {
	receiver := postgres.WalReceiver{PID: 9, Status: "streaming", Timeline: 2}
	for range 2 {
		f.Observed(postgres.Observation{InRecovery: true, Timeline: 2, ReplayLSN: lsn, WalReceiver: receiver}, f.Now, f.Now)
	}
}

func TestCompareWAL(t *testing.T) {
	paired, solo, paused := recordtest.Paired(), recordtest.Paired(), recordtest.Paired()
	solo.InSync, paused.Paused = []string{"a"}, true

	for name, c := range map[string]struct {
		rec                *record.Record
		timeline           uint32
		received, replayed uint64
		ageMs              int64
		want               decide.Comparison
	}{
		"the same":                   {paired, 2, 500, 500, readSinceStartMs, decide.HasAllWAL},
		"less there":                 {paired, 2, 499, 499, readSinceStartMs, decide.HasAllWAL},
		"more there":                 {paired, 2, 501, 501, readSinceStartMs, decide.LacksWAL},
		"the same, long ago":         {paired, 2, 500, 500, readBeforeStartMs, decide.WALUnknown},
		"more there, long ago":       {paired, 2, 501, 501, readBeforeStartMs, decide.LacksWAL},
		"no position":                {paired, 2, 0, 0, 0, decide.WALUnknown},
		"another timeline":           {paired, 1, 499, 499, readSinceStartMs, decide.WALUnknown},
		"half a record more":         {paired, 2, 501, 500, readSinceStartMs, decide.LacksWAL},
		"half a record more, solo":   {solo, 2, 501, 500, readSinceStartMs, decide.WALUnknown},
		"half a record more, paused": {paused, 2, 501, 500, readSinceStartMs, decide.WALUnknown},
		"more there, solo":           {solo, 2, 501, 501, readSinceStartMs, decide.LacksWAL},
	} {
		f := newFixture("a", c.rec)
		f.restart()
		f.streamsUpTo(500)
		f.receive(&pb.NodeState{
			Role: "standby", SystemId: 7, Timeline: c.timeline,
			FlushLsn: c.received, ReplayLsn: c.replayed, FlushLsnAgeMs: c.ageMs,
		}, f.Now)
		if got := f.input().WAL; got != c.want {
			t.Errorf("%s: WAL = %v; want %v", name, got, c.want)
		}

		f.wait(time.Second)
		if got := f.input().WAL; got != decide.WALUnknown {
			t.Errorf("%s, and then silent: WAL = %v; want unknown", name, got)
		}
	}
}

func TestVerification_NeedsACurrentPositionAfterEachStart(t *testing.T) {
	f := newFixture("b", recordtest.Paired())
	for _, step := range []struct {
		what           string
		restarts       bool
		local, primary record.LSN
		ageMs          int64
		verified       bool
	}{
		{"the primary's position is old", true, 500, 400, readBeforeStartMs, false},
		{"it is behind", false, 500, 1000, readSinceStartMs, false},
		{"it reaches the first current position", false, 1000, 2000, readSinceStartMs, true},
		{"it falls behind", false, 1000, 9000, readSinceStartMs, true},
		{"it restarts with all that was observed", true, 1000, 1000, readBeforeStartMs, false},
		{"the primary confirms that position", false, 1000, 1000, readSinceStartMs, true},
	} {
		if step.restarts {
			f.restart()
		}
		f.streamsUpTo(step.local)
		f.receive(&pb.NodeState{
			Role: "primary", Epoch: 1, SystemId: 7, Timeline: 2, FlushLsn: uint64(step.primary), FlushLsnAgeMs: step.ageMs,
		}, f.Now)
		f.Decide(new(f.input()), f.Now)

		if got := !f.input().Local.UnverifiedSinceStart; got != step.verified {
			t.Errorf("%s: verified = %v; want %v", step.what, got, step.verified)
		}
	}
}
