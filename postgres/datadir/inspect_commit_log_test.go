package datadir_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"kineshim/postgres"
	"kineshim/postgres/commitlog"
	. "kineshim/postgres/pgfixture"
	"kineshim/testkit/testenv"
)

// fillCommitLogPage inserts rows in more subtransactions than one page of pg_xact holds.
const fillCommitLogPage = `CREATE TABLE filler (n int);
	DO $$ BEGIN FOR n IN 1..33000 LOOP
		BEGIN INSERT INTO filler VALUES (n); EXCEPTION WHEN division_by_zero THEN END;
	END LOOP; END $$`

// Only a restartpoint flushes a standby's pg_xact. Until then, any power cut can take its new pages.
func TestInspect_StandbyNeedsOnlyTheFlushedCommitLog(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	a.In(ctx, "postgres", fillCommitLogPage, "CHECKPOINT")

	// Replaying a drop writes pg_control, as evicting a buffer does.
	a.In(ctx, "postgres", "CREATE TABLE dropped ()", "DROP TABLE dropped")
	b.AwaitReplayed(ctx, a.MustObserve(ctx).FlushLSN)

	survivesLossOfLastPage := func() bool {
		Check(t, "stop", b.StopImmediate(ctx))
		Check(t, "truncate", os.Truncate(filepath.Join(b.Config.DataDir, commitlog.Dir, "0000"), commitlog.PageBytes))

		d, err := b.Inspect(ctx)
		Check(t, "inspect", err)
		return d.Complete
	}

	if !survivesLossOfLastPage() {
		t.Fatal("the data is incomplete without a page that recovery writes again")
	}
	Check(t, "start", b.Start(ctx, nil))
	if rows := b.ValueIn(ctx, "postgres", "SELECT count(*) FROM filler"); rows != "33000" {
		t.Errorf("%s rows after recovery, want 33000", rows)
	}

	b.SQL(ctx, "CHECKPOINT")
	if survivesLossOfLastPage() {
		t.Error("the data is complete without a page that a restartpoint has flushed")
	}
}

// fillWALFile leaves less room in the current WAL file than a checkpoint record needs.
const fillWALFile = `DO $$ DECLARE
		size bigint := pg_size_bytes(current_setting('wal_segment_size'));
		room bigint;
	BEGIN LOOP
		room := size - (pg_current_wal_insert_lsn() - '0/0') % size;
		EXIT WHEN room BETWEEN 64 AND 112;
		PERFORM pg_logical_emit_message(false, '', repeat('x', greatest(0, room / 2 - 128)::int));
	END LOOP; END $$`

func TestInspect_ReadsACheckpointThatSpansTwoWALFiles(t *testing.T) {
	ctx := Context(t)
	n := NewNode(t, testenv.Port(t), 1).WithData(ctx)

	// In single-user mode, nothing else writes WAL before the final checkpoint.
	Check(t, "remove", os.RemoveAll(filepath.Join(n.Config.DataDir, "standby.signal")))
	cmd := n.Runner.Command(syscall.SIGKILL, "postgres", "--single", "-j", "-D", n.Config.DataDir, "postgres")
	cmd.Stdin = strings.NewReader(fillWALFile)
	Check(t, "fill", n.Runner.RunCommand(ctx, cmd, nil))
	emptyCommitLog(t, n)

	d, err := n.Inspect(ctx)
	Check(t, "inspect", err)
	if room := d.WALSegmentBytes - uint64(d.Checkpoint)%d.WALSegmentBytes; room > 112 {
		t.Fatalf("the checkpoint starts %d bytes before the end of its file", room)
	}
	if d.Why != "the end of pg_xact is missing" {
		t.Errorf("the diagnosis is %q", d.Why)
	}
}

func TestInspect_WhenWALDumpFails(t *testing.T) {
	ctx := Context(t)
	n := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	emptyCommitLog(t, n)

	programs := FakeBinDir(t, 0)
	controlData := filepath.Join(n.Runner.BinDir(), "pg_controldata")
	Check(t, "link", os.Symlink(controlData, filepath.Join(programs, "pg_controldata")))
	n.Runner.UseBinDir(programs)
	n.Runner.Pinned = true

	d, err := n.Inspect(ctx)
	Check(t, "inspect without pg_waldump", err)
	if d.Complete || !strings.Contains(d.Why, "pg_waldump") {
		t.Errorf("without pg_waldump: complete is %t, because %q", d.Complete, d.Why)
	}

	Check(t, "write", os.WriteFile(filepath.Join(programs, "pg_waldump"), []byte("#!/bin/sh\nkill -KILL $$\n"), 0o755))
	if d, err := n.Inspect(ctx); !errors.Is(err, postgres.ErrPrograms) {
		t.Errorf("after pg_waldump was killed: %q, %v", d.Why, err)
	}
}

func emptyCommitLog(t *testing.T, n *Node) {
	t.Helper()
	Check(t, "truncate", os.Truncate(filepath.Join(n.Config.DataDir, commitlog.Dir, "0000"), 0))
}
