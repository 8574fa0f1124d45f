package pgconf_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kineshim/postgres"
	"kineshim/postgres/pgconf"
	. "kineshim/postgres/pgfixture"
	"kineshim/testkit/testenv"
)

func logTo(log *LogBuffer) func(*postgres.Config) {
	return func(c *postgres.Config) { c.Log = slog.New(slog.NewTextHandler(log, nil)) }
}

// initdb has written larger values than the operator wants.
func TestMinimums_RaiseSettingsAtFirstStart(t *testing.T) {
	ctx := Context(t)
	log := &LogBuffer{}
	n := NewNode(t, testenv.Port(t), 1, WithSettings(map[string]string{
		"max_connections": "60", "max_worker_processes": "4", "max_locks_per_transaction": "32",
	}), logTo(log)).WithData(ctx)
	n.StartPrimary(ctx, 1)
	for name, want := range map[string]string{
		"max_connections": "100", "max_worker_processes": "8", "max_locks_per_transaction": "64",
	} {
		if got := n.Value(ctx, `SHOW `+name); got != want {
			t.Errorf("%s is %s, want %s, as set by initdb", name, got, want)
		}
	}
	if got := log.String(); strings.Count(got, "above its configured value") != 3 ||
		!strings.Contains(got, "setting=max_connections configured=60 value=100") {
		t.Errorf("the warning was not logged:\n%s", got)
	}
}

// A lone primary restarts with smaller settings than before.
func TestMinimums_LoweredSettingsStillStart(t *testing.T) {
	ctx := Context(t)
	raised := map[string]string{
		"max_connections": "0x12c", "max_prepared_transactions": "7", "max_worker_processes": "12",
		"max_locks_per_transaction": "99.6",
	}
	n := NewNode(t, testenv.Port(t), 1, WithSettings(raised)).WithData(ctx)
	n.StartPrimary(ctx, 1)
	n.SQL(ctx, `CREATE TABLE t AS SELECT 1 AS n`)
	for _, lower := range []map[string]string{
		nil, {"max_connections": "201", "max_prepared_transactions": "0", "max_worker_processes": "11"},
	} {
		Check(t, "stop", n.StopImmediate(ctx))
		n.Config.Settings = lower
		n.StartPrimary(ctx, 2)
		for name, want := range map[string]string{
			"max_connections": "300", "max_prepared_transactions": "7", "max_worker_processes": "12",
			"max_locks_per_transaction": "100",
		} {
			if got := n.Value(ctx, `SHOW `+name); got != want {
				t.Errorf("with %v: %s is %s, want %s as before", lower, name, got, want)
			}
		}
		if got := n.Value(ctx, `SELECT count(*) FROM t`); got != "1" {
			t.Errorf("%s rows", got)
		}
	}
	told, err := pgconf.FindRaised(ctx, n.Config.BinDir, n.Config.DataDir, map[string]string{"max_connections": "201"})
	if d := cmp.Diff([]postgres.Raised{{Name: "max_connections", Set: "201", To: 300}}, told); d != "" || err != nil {
		t.Errorf("doctor finds %v: %s", err, d)
	}
}

// Only the primary has larger settings: its standby starts, and can take over.
func TestMinimums_StandbyAdoptsPrimarySettings(t *testing.T) {
	ctx := Context(t)
	portA, portB := testenv.Port(t), testenv.Port(t)
	a := NewNode(t, portA, portB, WithSettings(map[string]string{"max_connections": "300"})).WithData(ctx)
	b := NewNode(t, portB, portA)
	a.StartPrimary(ctx, 1)
	Check(t, "clone", b.Clone(ctx, "", nil))
	Check(t, "start standby", b.Start(ctx, nil))
	Check(t, "follow", b.Follow(ctx))
	b.AwaitStreaming(ctx)
	Check(t, "stop a", a.StopImmediate(ctx))
	b.MakePrimary(ctx, 2)
	if got := b.Value(ctx, `SHOW max_connections`); got != "300" {
		t.Errorf("max_connections is %s", got)
	}
}

// The usual values must be those with which PostgreSQL runs when nothing is raised.
func TestMinimums_DefaultsMatchServer(t *testing.T) {
	ctx := Context(t)
	n := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	Check(t, "start", n.Start(ctx, nil))
	for _, m := range postgres.MinimumSettings {
		if got := postgres.ParseInteger(n.Value(ctx, `SHOW `+m.Setting)); got != m.Default {
			t.Errorf("%s is %d, said to be %d", m.Setting, got, m.Default)
		}
	}
}

func TestMinimums_WALSendersGrowWithTheApplications(t *testing.T) {
	ctx := Context(t)
	n := NewNode(t, testenv.Port(t), 1, func(c *postgres.Config) {
		for _, name := range []string{"a", "b", "c", "d"} {
			c.Applications = append(c.Applications, postgres.Application{Database: name, User: name, Connections: 1})
		}
	}).WithData(ctx)
	n.StartPrimary(ctx, 1)
	if got := n.Value(ctx, "SHOW max_wal_senders"); got != "11" {
		t.Errorf("max_wal_senders = %s; want 11", got)
	}
}
