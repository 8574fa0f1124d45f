package actions

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"kineshim/failover/cutover"
	"kineshim/failover/datanode/nodetest"
	"kineshim/failover/decide"
	"kineshim/internal/record"
	"kineshim/internal/record/recordtest"
	"kineshim/postgres/pgupgrade"
)

// Adopting a new database takes several steps, and the node may lose power between any two of them.
func TestAdopt_ResumesAfterCrash(t *testing.T) {
	f := nodetest.New("b", recordtest.FailedOver())
	programs := f.WithDatabase(t)
	dir := filepath.Dir(programs)
	data, next := filepath.Join(dir, "pgdata"), filepath.Join(dir, "pgdata.next")
	node := nodetest.PostgresConfig(dir)
	node.BinDir = programs
	f.Copies = cutover.Copies{DataDir: dir, PostgresDir: data, New: func(int) (*pgupgrade.Successor, error) {
		return pgupgrade.New(pgupgrade.Config{Node: node, BinDir: programs})
	}}
	own := node
	own.DataDir, own.StateDir = next, filepath.Join(dir, "upgrade")
	upgraded := nodetest.New("b", recordtest.FailedOver())
	upgraded.WithPostgres(t, own)
	if err := upgraded.Postgres.InitDB(t.Context()); err != nil {
		t.Fatal(err)
	}
	d, err := upgraded.Postgres.Inspect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := f.Inspect(t.Context()); err != nil {
		t.Fatal(err)
	}
	f.Store.Set(recordtest.After(record.Command{Kind: record.Raise, By: "a", Level: 2},
		record.Command{Kind: record.Migrate, By: "a", Node: "b", ServerID: "b-1", SystemID: d.SystemID}))
	begun := func() error {
		marker := []byte(`{"complete": false, "what": "upgrade"}`)
		return os.WriteFile(filepath.Join(dir, "postgres", "data.json"), marker, 0o600)
	}
	for _, step := range []struct {
		name string
		do   func() error
	}{
		{"nothing is done", func() error { return nil }},
		{"the marker is written", begun},
		{"the old database is moved aside", func() error { return os.Rename(data, data+".old") }},
		{"the new database is in place", func() error { return os.Rename(next, data) }},
	} {
		if err := errors.Join(step.do(), f.Inspect(t.Context())); err != nil {
			t.Fatalf("%s: %v", step.name, err)
		}
		in := f.View().In
		if p := decide.Decide(&in); p.Postgres.Action != decide.Adopt {
			t.Errorf("%s: %+v, for %+v", step.name, p.Postgres, in.Local)
		}
	}
	if err := adopt(t.Context(), f.Node); err != nil {
		t.Fatal(err)
	}
	if f.S.Postgres.Data.SystemID != d.SystemID || f.S.Role() != decide.Stopped {
		t.Errorf("%s: %+v", f.S.Role(), f.S.Postgres.Data)
	}
}
