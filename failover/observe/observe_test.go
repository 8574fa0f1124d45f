package observe

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/datanode/nodetest"
	"kineshim/failover/decide"
	"kineshim/failover/report"
	"kineshim/failover/state"
	"kineshim/internal/record/recordtest"
)

// A node may lack a program for weeks.
func TestInspectUnusable_LogsFailureOnce(t *testing.T) {
	f := nodetest.New("b", recordtest.FailedOver())
	program := filepath.Join(f.WithDatabase(t), "pg_controldata")
	log := f.CaptureLog()
	if err := os.Rename(program, program+".away"); err != nil {
		t.Fatal(err)
	}
	missing := f.Inspect(t.Context())
	for range 20 {
		inspectUnusable(t.Context(), f.Node)
	}
	const line = "inspect the data directory"
	if n := strings.Count(log.String(), line); n != 1 {
		t.Errorf("%d lines:\n%s", n, log)
	}
	if err := os.Rename(program+".away", program); err != nil {
		t.Fatal(err)
	}
	inspectUnusable(t.Context(), f.Node)
	if role := f.S.Role(); role != decide.Stopped {
		t.Errorf("when the program is back, the data are %s", role)
	}
	f.LogFailure(t.Context(), line, missing)
	if n := strings.Count(log.String(), line); n != 2 {
		t.Errorf("%d lines, and the last failure was a new one:\n%s", n, log)
	}
}

func TestProbe_StalledWritesCountUnlessWaitingForStandby(t *testing.T) {
	for _, c := range []struct {
		stalled       time.Duration
		standbyStalls time.Time
		want          bool
	}{{time.Second, time.Time{}, false}, {time.Minute, time.Time{}, true}, {time.Minute, time.Now(), false}} {
		f := nodetest.New("a", recordtest.Paired()).Serving(1)
		f.Postgres = writable{f.Postgres}
		f.S.Primary.Session = state.Session{EpochCommitted: true, Engine: true, StalledSince: c.standbyStalls}
		f.Engine.Stalled = c.stalled
		new(prober).probe(t.Context(), f.Node)
		failing, trouble := f.View().In.Local.WritesFailingFor > 0, report.NodeState(f.Node, f.View()).WriteTrouble
		if failing != c.want || (trouble != "") != c.want {
			t.Errorf("%+v: failing %v, %q", c, failing, trouble)
		}
	}
}

// writable is a PostgreSQL whose write probe succeeds.
type writable struct{ datanode.Postgres }

func (writable) Probe(context.Context) error { return nil }
