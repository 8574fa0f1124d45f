package state

import (
	"testing"
	"time"

	"kineshim/failover/decide"
	"kineshim/internal/damage"
	"kineshim/internal/record"
	"kineshim/internal/record/recordtest"
	"kineshim/postgres"
)

// PostgreSQL's walreceiver reports "streaming" for a moment even if the primary has nothing for it.
// If that counted, each such moment would restart the timeout, and the standby would never be
// rebuilt.
func TestStandby_StreamingNeedsSameWalreceiverTwice(t *testing.T) {
	f := newFixture("b", recordtest.Solo())
	began := f.Now.Add(-time.Minute)
	f.Standby.UnstreamedSince, f.Rebuild.RewoundEpoch = began, 1
	observe := func(pid int, status string) {
		receiver := postgres.WalReceiver{PID: pid, Status: status}
		f.Observed(postgres.Observation{InRecovery: true, WalReceiver: receiver}, f.Now, f.Now)
	}
	for pid := 10; pid < 20; pid++ {
		observe(pid, "streaming")
		if pid%2 == 0 {
			observe(0, "")
		}
	}
	if f.Standby.UnstreamedSince != began || f.Rebuild.RewoundEpoch != 1 {
		t.Errorf("walreceivers that exit immediately count as streaming: %v, rewound in epoch %d",
			f.Standby.UnstreamedSince, f.Rebuild.RewoundEpoch)
	}
	observe(20, "streaming")
	observe(20, "streaming")
	if !f.Standby.UnstreamedSince.IsZero() || f.Rebuild.RewoundEpoch != 0 {
		t.Error("a lasting walreceiver does not count")
	}
	observe(20, "streaming")
	observe(21, "streaming") // another one immediately: nothing is known to be wrong
	if !f.Standby.UnstreamedSince.IsZero() {
		t.Error("a new connection counts as an interruption")
	}
	observe(0, "")
	if f.Standby.UnstreamedSince.IsZero() {
		t.Error("its exit goes unnoticed")
	}
}

// A standby that was cut off had no chance to stream, so it must not be rewound the moment the
// primary is back.
func TestStandby_FollowTimeoutRunsOnlyWhilePrimaryServes(t *testing.T) {
	f := newFixture("b", recordtest.Solo())
	long := f.Now.Add(-time.Hour)
	f.Standby.UnstreamedSince = long
	down := decide.Input{Self: "b", Other: "a", Record: recordtest.Solo()}
	f.Decide(&down, f.Now)
	if since := f.Now.Sub(f.Standby.UnstreamedSince); since > time.Minute {
		t.Errorf("it has waited for %v for a primary that does not serve", since)
	}
	serves := down
	serves.Timing.Silence = time.Second
	serves.Peer = decide.Peer{Role: decide.Primary, Epoch: serves.Record.Epoch, Timeline: serves.Record.Timeline}
	if !serves.PeerServes() {
		t.Fatalf("%+v", serves)
	}
	f.Standby.UnstreamedSince = long
	f.Decide(&serves, f.Now)
	if f.Standby.UnstreamedSince != long {
		t.Error("the timeout never expires")
	}
	f.Standby.UnstreamedSince = time.Time{}
	f.Decide(&down, f.Now)
	if !f.Standby.UnstreamedSince.IsZero() {
		t.Error("a streaming standby counts as disconnected")
	}
}

// streaming returns b as a standby that streams from a on timeline 2.
func streaming() *fixture {
	f := newFixture("b", recordtest.Solo())
	f.Postgres.Data = postgres.DataState{Exists: true, Complete: true, SystemID: 7, Timeline: 2}
	f.Run.Up, f.Run.Table.Checked = true, true
	f.observeStreaming()
	return f
}

func (f *fixture) observeStreaming() {
	receiver := postgres.WalReceiver{PID: 9, Status: "streaming", Timeline: 2}
	for range 2 { // the same walreceiver twice
		f.Observed(postgres.Observation{InRecovery: true, Timeline: 2, WalReceiver: receiver}, f.Now, f.Now)
	}
}

func TestState_ReadStandbyOnlyWhileStreamingFromRecordedPrimary(t *testing.T) {
	for name, change := range map[string]func(*fixture){
		"PostgreSQL is down":  func(f *fixture) { f.Run.Up = false },
		"frozen":              func(f *fixture) { f.UpstreamChanged(Frozen, f.Now) },
		"upstream unclear":    func(f *fixture) { f.UpstreamChanged(Unclear, f.Now) },
		"just reconnected":    func(f *fixture) { f.UpstreamChanged(Following, f.Now) },
		"not checked yet":     func(f *fixture) { f.Run.Table.Checked = false },
		"damaged":             func(f *fixture) { f.Postgres.Data.Damage = damage.Verdict{{Scope: damage.Files}} },
		"being promoted":      func(f *fixture) { f.Primary.Promoting = true },
		"promoted":            func(f *fixture) { f.Primary.Epoch = 1 },
		"not streaming":       func(f *fixture) { f.Standby.noteStreaming(postgres.WalReceiver{}, f.Now) },
		"an earlier timeline": func(f *fixture) { f.Run.Obs.WalReceiver.Timeline = 1 },
		"a later timeline":    func(f *fixture) { f.Run.Obs.WalReceiver.Timeline = 3 },
		"recorded as primary": func(f *fixture) { f.Record = recordtest.FailedOver() },
		"no cluster":          func(f *fixture) { f.Record = &record.Record{} },
		"no timeline recorded": func(f *fixture) {
			f.Record = recordtest.After(record.Command{Kind: record.Promote, By: "a", Node: "a", Timeline: 2})
		},
	} {
		f := streaming()
		if !f.ReadStandby(f.Record) {
			t.Fatal("a streaming standby is not readable")
		}
		if change(f); f.ReadStandby(f.Record) {
			t.Errorf("%s: readable", name)
		}
	}
}

func TestState_LifeChangesWithWalreceiver(t *testing.T) {
	for name, change := range map[string]func(*fixture){
		"walreceiver restarted": func(f *fixture) { f.UpstreamChanged(Following, f.Now) },
		"PostgreSQL restarted":  func(f *fixture) { f.PostgresStarted(f.Now) },
	} {
		f := streaming()
		before := f.Token()
		change(f)
		if f.observeStreaming(); f.Token() == before {
			t.Errorf("%s: the token is unchanged", name)
		}
	}
}
