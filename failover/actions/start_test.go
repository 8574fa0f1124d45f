package actions

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/failover/datanode"
	"kineshim/failover/datanode/nodetest"
	"kineshim/failover/decide"
	"kineshim/failover/report"
	"kineshim/failover/state"
	"kineshim/internal/record"
	"kineshim/internal/record/recordtest"
	"kineshim/postgres"
	"kineshim/testkit/pgtest/pgbin"
)

// A package upgrade may remove programs for a moment. Data that can't be read must not count as
// broken, and data that don't start for lack of a program must not be replaced by a copy.
func TestStart_MissingProgramIsNoReasonToClone(t *testing.T) {
	f := nodetest.New("b", recordtest.FailedOver())
	programs := f.WithDatabase(t)
	moved := filepath.Join(programs, "moved")
	for _, program := range []string{"pg_controldata", "postgres"} {
		path := filepath.Join(programs, program)
		if err := os.Rename(path, moved); err != nil {
			t.Fatal(err)
		}
		for range 5 {
			if err := start(t.Context(), f.Node); !errors.Is(err, postgres.ErrPrograms) {
				t.Fatalf("start without %s: %v", program, err)
			}
		}
		if n := f.View().In.Local.StartFailures; n != 0 {
			t.Errorf("without %s, %d starts are blamed on the data", program, n)
		}
		if program == "pg_controldata" {
			s := report.NodeState(f.Node, f.View())
			if role, why := s.Role, s.RoleReason; role != string(decide.Broken) || !strings.Contains(why, "pg_controldata") ||
				strings.Contains(why, "be replaced") {
				t.Errorf("it shows: %s: %s", role, why)
			}
			if err := rebuildBy(destroy(t))(t.Context(), f.Node); !errors.Is(err, postgres.ErrPrograms) {
				t.Errorf("rebuild: %v", err)
			}
		}
		if err := os.Rename(moved, path); err != nil {
			t.Fatal(err)
		}
		if program == "pg_controldata" {
			if err := rebuildBy(destroy(t))(t.Context(), f.Node); !errors.Is(err, state.ErrNotNow) {
				t.Errorf("rebuild, when the programs are back: %v", err)
			}
		}
		if role := f.S.Role(); role != decide.Stopped {
			t.Errorf("when %s is back, the data are %s", program, role)
		}
	}
}

// destroy returns a rebuild that must not begin.
func destroy(t *testing.T) func(context.Context, *datanode.Node) error {
	return func(context.Context, *datanode.Node) error {
		t.Error("intact data would have been destroyed")
		return nil
	}
}

// A clone would not start with invalid settings either, and the data would be gone.
func TestStart_InvalidSettingIsNoReasonToClone(t *testing.T) {
	pgbin.Require(t)
	cfg := nodetest.PostgresConfig(t.TempDir())
	cfg.SocketDir, cfg.Settings = "/tmp", map[string]string{"work_mem": "a lot"}
	f := nodetest.New("a", &record.Record{})
	f.WithPostgres(t, cfg)
	for range 5 {
		if err := start(t.Context(), f.Node); !errors.Is(err, postgres.ErrSettings) {
			t.Fatalf("start: %v", err)
		}
	}
	if n := f.View().In.Local.StartFailures; n != 0 {
		t.Errorf("%d starts are blamed on the data", n)
	}
}

// A clone copies everything, and a rewind only what has changed.
func TestRewind_IsRetriedIfPeerIsUnreachable(t *testing.T) {
	f := nodetest.New("a", recordtest.FailedOver())
	f.WithDatabase(t)
	if err := rewind(t.Context(), f.Node); err == nil {
		t.Fatal("the rewind succeeded without a peer")
	}
	if f.S.Rebuild.RewoundEpoch != 0 {
		t.Error("the next attempt would be a clone")
	}
}
