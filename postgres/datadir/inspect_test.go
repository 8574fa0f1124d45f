package datadir_test

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"kineshim/postgres"
	"kineshim/postgres/pgexec"
	. "kineshim/postgres/pgfixture"
	"kineshim/testkit/testenv"
)

// Data that is reported as incomplete gets replaced by a clone.
func TestInspect_TransientFailureIsNotIncomplete(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	before, err := a.Inspect(ctx)
	Check(t, "inspect", err)
	if !before.Complete {
		t.Fatalf("%+v", before)
	}
	programs := a.Runner.BinDir()
	major, err := a.MajorVersion(ctx)
	Check(t, "version", err)
	busy := FakeBinDir(t, major, pgexec.Required...)
	Check(t, "a program that is killed for lack of memory",
		os.WriteFile(filepath.Join(busy, "pg_controldata"), []byte("#!/bin/sh\nkill -KILL $$\n"), 0o755))
	a.Runner.UseBinDir(busy)
	a.Runner.Pinned = true
	if d, err := a.Inspect(ctx); !errors.Is(err, postgres.ErrPrograms) {
		t.Errorf("%+v, %v", d, err)
	}
	a.Runner.UseBinDir(programs)
	if d, err := a.Inspect(ctx); err != nil || !reflect.DeepEqual(d, before) {
		t.Errorf("afterwards: %+v, %v", d, err)
	}
}

// A disk may lose acknowledged writes, so that files are empty after a power cut.
func TestInspect_ToleratesEmptyMarkers(t *testing.T) {
	ctx := Context(t)
	n := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	n.StartPrimary(ctx, 1)
	Check(t, "stop", n.StopImmediate(ctx))

	Check(t, "empty", os.Truncate(n.Dir.PromotionMarkerPath(), 0))
	if d, err := n.Inspect(ctx); err != nil || !d.Complete || !d.MayHaveBegunTimeline() {
		t.Errorf("with an empty promotion.json: %+v, %v", d, err)
	}
	Check(t, "start", n.Start(ctx, nil))
	n.MakePrimary(ctx, 2)
	Check(t, "stop", n.StopImmediate(ctx))

	Check(t, "empty", os.Truncate(n.Dir.DataMarkerPath(), 0))
	if d, err := n.Inspect(ctx); err != nil || d.Complete || !d.Exists {
		t.Errorf("with an empty data.json: %+v, %v", d, err)
	}
}
