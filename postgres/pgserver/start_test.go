package pgserver_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/postgres"
	"kineshim/postgres/datadir"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/statedir"
	"kineshim/testkit/testenv"
)

// PostgreSQL accepts each of these settings when it reads it, but then exits or refuses all
// sessions.
func TestStart_ReportsBadSettings(t *testing.T) {
	for name, value := range map[string]string{
		"shared_preload_libraries": "no_such_library", "session_preload_libraries": "no_such_library",
		"max_wal_size": "2MB", "shared_buffers": "8000GB",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := Context(t)
			n := NewNode(t, testenv.Port(t), 1, WithSettings(map[string]string{name: value})).WithData(ctx)
			err := n.Start(ctx, nil)
			if !errors.Is(err, postgres.ErrSettings) || n.Running() {
				t.Fatalf("start: %v", err)
			}
			child := n.Process.Last()
			if again := n.Start(ctx, nil); !errors.Is(again, postgres.ErrSettings) || n.Process.Last() != child {
				t.Errorf("PostgreSQL was tried again at once: %v", again)
			}
			if d, err := n.Inspect(ctx); err != nil || !d.Complete {
				t.Errorf("the data is %+v, %v", d, err)
			}
			n.Config.Settings = nil
			n.ForgetSettingsError()
			Check(t, "start without", n.Start(ctx, nil))
		})
	}
}

// Corrupt data must not be reported as a settings error, even if the settings hide the cause.
func TestStart_CorruptDataIsNotSettingsError(t *testing.T) {
	ctx := Context(t)
	n := NewNode(t, testenv.Port(t), 1, WithSettings(map[string]string{"log_min_messages": "panic"})).WithData(ctx)
	Check(t, "break the data", statedir.RemoveDurably(filepath.Join(n.Config.DataDir, "global", "pg_filenode.map")))
	if err := n.Start(ctx, nil); err == nil || errors.Is(err, postgres.ErrSettings) ||
		!strings.Contains(err.Error(), "pg_filenode.map") {
		t.Errorf("start: %v", err)
	}
}

// As after a power loss, on a disk that lost data it had reported as written.
func TestStart_FailsWhenWALIsMissing(t *testing.T) {
	for name, lose := range map[string]func(path string) error{
		"empty":   func(path string) error { return os.Truncate(path, 0) },
		"missing": os.Remove,
		"zeroes": func(path string) error {
			return errors.Join(os.Truncate(path, 0), os.Truncate(path, datadir.WALSegmentMB<<20))
		},
	} {
		t.Run(name, func(t *testing.T) {
			ctx := Context(t)
			n := NewNode(t, testenv.Port(t), testenv.Port(t)).WithData(ctx)
			files, err := filepath.Glob(filepath.Join(n.Config.DataDir, "pg_wal", "0*"))
			if err != nil || len(files) == 0 {
				t.Fatalf("WAL files: %v, %v", files, err)
			}
			for _, f := range files {
				Check(t, "lose WAL", lose(f))
			}
			if err := n.Start(ctx, nil); !errors.Is(err, postgres.ErrWALMissing) {
				t.Errorf("start: %v", err)
			}
		})
	}
}

// An application's transaction with many subtransactions is open at a checkpoint, and the power
// fails.
func TestFinishRecovery_AfterInterruptedTransaction(t *testing.T) {
	ctx := Context(t)
	n := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	n.StartPrimary(ctx, 1)
	n.SQL(ctx, `CREATE TABLE t (i int); INSERT INTO t VALUES (1)`)
	open := n.Session(ctx, postgres.Database)
	Check(t, "a transaction with subtransactions", pgsession.Execute(ctx, open, `BEGIN`))
	Check(t, "a transaction with subtransactions", pgsession.Execute(ctx, open,
		`DO $$ BEGIN FOR i IN 1..70 LOOP BEGIN INSERT INTO t VALUES (2); EXCEPTION WHEN division_by_zero THEN END; `+
			`END LOOP; END $$`))
	n.SQL(ctx, `CHECKPOINT`)
	Check(t, "stop", n.StopImmediate(ctx))
	log, err := os.OpenFile(n.Process.LogPath(), os.O_WRONLY|os.O_APPEND, 0)
	Check(t, "open the log", err)
	defer log.Close()
	floodLog := func(postgres.Progress) { // as refused connections do on a fast machine
		_, err := log.WriteString(strings.Repeat("filler\n", 10_000))
		Check(t, "write to the log", err)
	}
	for range 2 { // the data look different once recovery has begun
		if err := n.Start(ctx, floodLog); !errors.Is(err, postgres.ErrSnapshotPending) {
			t.Fatalf("start: %v", err)
		}
	}
	removeLog := func(postgres.Progress) { Check(t, "remove the log", os.RemoveAll(n.Process.LogPath())) }
	if err := n.Start(ctx, removeLog); err == nil || errors.Is(err, postgres.ErrWALMissing) {
		t.Fatalf("start without a log: %v", err)
	}
	Check(t, "finish the recovery", n.FinishRecovery(ctx))
	Check(t, "start", n.Start(ctx, nil))
	if got := n.Value(ctx, `SELECT sum(i) FROM t`); got != "1" {
		t.Errorf("the rows' sum is %s", got)
	}

	data, err := n.Inspect(ctx)
	Check(t, "inspect", err)
	if marker := data.Promotion; !marker.FinishedRecovery || marker.Timeline != data.Timeline {
		t.Errorf("the marker is %+v, want a finished recovery on timeline %d", marker, data.Timeline)
	}
}

func TestStart_LeavesOutASettingThatUsedToWork(t *testing.T) {
	ctx := Context(t)
	settings := map[string]string{"timezone": "Europe/Berlin", "maintenance_work_mem": "7MB"}
	n := NewNode(t, testenv.Port(t), 1, WithSettings(settings)).WithData(ctx)
	Check(t, "start", n.Start(ctx, nil))
	Check(t, "stop", n.StopFast(ctx))
	n.Config.Settings["timezone"] = "Removed/Zone"
	if err := n.Start(ctx, nil); !errors.Is(err, postgres.ErrSettings) {
		t.Fatalf("with a value that has never worked: %v", err)
	}

	// As if the zone had existed at the last start.
	conf, err := os.ReadFile(n.Conf.ConfPath())
	Check(t, "read", err)
	conf = bytes.ReplaceAll(conf, []byte("Europe/Berlin"), []byte("Removed/Zone"))
	Check(t, "write", os.WriteFile(n.Conf.ConfPath(), conf, 0o600))
	for range 2 {
		Check(t, "start without it", n.Start(ctx, nil))
		if got := n.BrokenSettings(); len(got) != 1 || !strings.Contains(got[0], "postgres.settings.timezone") ||
			n.Value(ctx, "SHOW maintenance_work_mem") != "7MB" {
			t.Errorf("the warnings are %q", got)
		}
		Check(t, "stop", n.StopFast(ctx))
	}
	Check(t, "correct it", n.Reconfigure(ctx, map[string]string{"timezone": "UTC"}, nil))
	if got := n.BrokenSettings(); got != nil {
		t.Errorf("after the correction: %q", got)
	}
}
