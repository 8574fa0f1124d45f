package datadir_test

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	"kineshim/postgres"
	"kineshim/postgres/datadir"
	. "kineshim/postgres/pgfixture"
	"kineshim/testkit/testenv"
)

func TestInitDB_UsesSmallWALSegments(t *testing.T) {
	ctx := Context(t)
	d, err := NewNode(t, testenv.Port(t), 1).WithData(ctx).Inspect(ctx)
	Check(t, "inspect", err)
	if !d.Complete || d.WALSegmentBytes != datadir.WALSegmentMB<<20 {
		t.Errorf("%+v", d)
	}
}

// The power fails after the new directory is in place, and before the marker is written.
func TestInitDB_RetriesAfterInterruption(t *testing.T) {
	ctx := Context(t)
	n := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	Check(t, "mark", n.Dir.MarkData(false, datadir.InitdbWhat, 7, false))
	if d, err := n.Inspect(ctx); err != nil || d.Exists {
		t.Fatalf("%+v, %v", d, err)
	}
	Check(t, "initdb again", n.InitDB(ctx))
	Check(t, "start", n.Start(ctx, nil))
}

func TestInitDB_CreatesCompleteDatabase(t *testing.T) {
	ctx := Context(t)
	var log LogBuffer
	a := NewNode(t, testenv.Port(t), 1, func(c *postgres.Config) { c.Log = slog.New(slog.NewTextHandler(&log, nil)) })
	d, err := a.Inspect(ctx)
	Check(t, "inspect", err)
	if d.Exists || d.Complete {
		t.Errorf("before: %+v", d)
	}
	if err := a.Start(ctx, nil); !errors.Is(err, postgres.ErrDataIncomplete) {
		t.Errorf("start without data: %v", err)
	}
	if err := a.InitDB(CanceledContext()); !errors.Is(err, context.Canceled) {
		t.Errorf("canceled: %v", err)
	}
	Check(t, "initdb", a.InitDB(ctx))
	d, err = a.Inspect(ctx)
	Check(t, "inspect", err)
	if !d.Complete || d.What != "initdb" || d.SystemID == 0 || d.Timeline != 1 || d.ControlState != "shut down" {
		t.Errorf("after: %+v", d)
	}
	if err := a.InitDB(ctx); !errors.Is(err, postgres.ErrExists) {
		t.Errorf("again: %v", err)
	}
	a.StartPrimary(ctx, 1)
	for query, want := range map[string]string{
		`SHOW data_checksums`: "on",
		`SELECT string_agg(rolname || rolsuper || rolreplication, ' ' ORDER BY rolname) FROM pg_roles ` +
			`WHERE rolcanlogin`: "kinefalsefalse kineshimtruetrue kineshim_replfalsetrue",
		`SELECT pg_get_userbyid(datdba) || datcollate || pg_encoding_to_char(encoding) FROM pg_database ` +
			`WHERE datname = 'kubernetes'`: "kineCUTF8",
		`SELECT count(*) FROM pg_authid WHERE rolcanlogin AND rolpassword NOT LIKE 'SCRAM-SHA-256$%'`: "0",
	} {
		if got := a.Value(ctx, query); got != want {
			t.Errorf("%s: %q, want %q", query, got, want)
		}
	}
}
