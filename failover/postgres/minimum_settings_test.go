package postgres

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func logTo(log *synced) func(*Config) {
	return func(c *Config) { c.Log = slog.New(slog.NewTextHandler(log, nil)) }
}

func settingsAre(settings map[string]string) func(*Config) {
	return func(c *Config) { c.Settings = settings }
}

// initdb has written larger values than the operator wants.
func TestAFirstStartNeedsNoMoreThanItIsGiven(t *testing.T) {
	ctx := testContext(t)
	log := &synced{}
	n := newNode(t, freePort(t), 1, settingsAre(map[string]string{
		"max_connections": "60", "max_worker_processes": "4", "max_locks_per_transaction": "32",
	}), logTo(log)).withData(ctx)
	n.startPrimary(ctx, 1)
	for name, want := range map[string]string{"max_connections": "100", "max_worker_processes": "8", "max_locks_per_transaction": "64"} {
		if got := n.value(ctx, `SHOW `+name); got != want {
			t.Errorf("%s is %s, want %s, with which the data were made", name, got, want)
		}
	}
	if got := log.String(); strings.Count(got, "above its configured value") != 3 || !strings.Contains(got, "setting=max_connections configured=60 value=100") {
		t.Errorf("the operator doesn't learn it:\n%s", got)
	}
}

// A lone primary restarts with smaller settings than before.
func TestLoweredSettingsDoNotKeepADatabaseFromStarting(t *testing.T) {
	ctx := testContext(t)
	raised := map[string]string{"max_connections": "0x12c", "max_prepared_transactions": "7", "max_worker_processes": "12", "max_locks_per_transaction": "99.6"}
	n := newNode(t, freePort(t), 1, settingsAre(raised)).withData(ctx)
	n.startPrimary(ctx, 1)
	n.sql(ctx, `CREATE TABLE t AS SELECT 1 AS n`)
	for _, lower := range []map[string]string{nil, {"max_connections": "201", "max_prepared_transactions": "0", "max_worker_processes": "11"}} {
		check(t, "stop", n.StopImmediate(ctx))
		n.cfg.Settings = lower
		n.startPrimary(ctx, 2)
		for name, want := range map[string]string{"max_connections": "300", "max_prepared_transactions": "7", "max_worker_processes": "12", "max_locks_per_transaction": "100"} {
			if got := n.value(ctx, `SHOW `+name); got != want {
				t.Errorf("with %v: %s is %s, want %s as before", lower, name, got, want)
			}
		}
		if got := n.value(ctx, `SELECT count(*) FROM t`); got != "1" {
			t.Errorf("%s rows", got)
		}
	}
	told, err := FindRaised(ctx, n.cfg.BinDir, n.cfg.DataDir, map[string]string{"max_connections": "201"})
	if d := cmp.Diff([]Raised{{"max_connections", "201", 300}}, told); d != "" || err != nil {
		t.Errorf("doctor finds %v: %s", err, d)
	}
}

// Only the primary has larger settings: its standby starts, and can take over.
func TestAStandbyFollowsItsPrimarysSettings(t *testing.T) {
	ctx := testContext(t)
	portA, portB := freePort(t), freePort(t)
	a := newNode(t, portA, portB, settingsAre(map[string]string{"max_connections": "300"})).withData(ctx)
	b := newNode(t, portB, portA)
	a.startPrimary(ctx, 1)
	check(t, "clone", b.Clone(ctx, "", nil))
	check(t, "start standby", b.Start(ctx, nil))
	check(t, "follow", b.Follow(ctx))
	b.streams(ctx)
	check(t, "stop a", a.StopImmediate(ctx))
	b.lead(ctx, 2)
	if got := b.value(ctx, `SHOW max_connections`); got != "300" {
		t.Errorf("max_connections is %s", got)
	}
}

func TestRaise(t *testing.T) {
	have := Minimums{MaxConnections: 200, MaxWorkerProcesses: 8, MaxWALSenders: 20, MaxLocksPerTransaction: 64}
	for _, c := range []struct {
		name     string
		settings map[string]string
		want     []Raised
	}{
		{"the usual values", nil, []Raised{{"max_wal_senders", "", 20}}},
		{"more than before", map[string]string{"max_connections": "201"}, []Raised{{"max_wal_senders", "", 20}}},
		{"less than before", map[string]string{"max_connections": " 199 "}, []Raised{{"max_connections", " 199 ", 200}, {"max_wal_senders", "", 20}}},
		{"octal", map[string]string{"max_connections": "0310", "max_worker_processes": "010"}, []Raised{{"max_wal_senders", "", 20}}},
	} {
		if d := cmp.Diff(c.want, have.raise(c.settings)); d != "" {
			t.Errorf("%s: %s", c.name, d)
		}
	}
}

// The usual values must be those with which PostgreSQL runs when nothing is raised.
func TestUsualMinimumsAreThoseInForce(t *testing.T) {
	ctx := testContext(t)
	n := newNode(t, freePort(t), 1).withData(ctx)
	check(t, "start", n.Start(ctx, nil))
	for _, m := range minimums {
		if got := parseInteger(n.value(ctx, `SHOW `+m.setting)); got != m.usual {
			t.Errorf("%s is %d, said to be %d", m.setting, got, m.usual)
		}
	}
}
