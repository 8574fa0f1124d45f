package observe

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kineshim/failover/actions"
	"kineshim/failover/datanode"
	"kineshim/failover/datanode/nodetest"
	"kineshim/failover/decide"
	"kineshim/failover/postgres"
	"kineshim/failover/report"
	"kineshim/failover/state"
	"kineshim/internal/record/recordtest"
)

var stale = []postgres.StaleCollation{{Database: "shop", Made: "2.36", Here: "2.41"}}

// start starts the node's PostgreSQL by the real action, and returns its failure.
func start(t *testing.T, f nodetest.Node) string {
	runner := actions.NewRunner(f.Node)
	runner.Offer(t.Context(), decide.Plan{Postgres: decide.Step{Action: decide.Start}})
	runner.Wait()
	s := f.State()
	return s.Lanes[state.PostgresLane].LastFailure(f.Now())
}

// The result from before a restart of PostgreSQL remains until the next search.
func TestSearchCollations_RunsAgainAfterRestart(t *testing.T) {
	f := nodetest.New("b", recordtest.FailedOver())
	f.WithDatabase(t)
	f.S.Postgres.StaleCollations, f.S.Run.CollationsDue = stale, time.Now().Add(time.Hour)
	if failure := start(t, f); failure != "" {
		t.Fatal(failure)
	}
	if got := report.NodeState(f.Node, f.View()).GetDiskTrouble(); !strings.Contains(got, "sort order") {
		t.Errorf("after the start, it shows %q", got)
	}
	searchCollations(t.Context(), f.Node)
	if got := report.NodeState(f.Node, f.View()).GetDiskTrouble(); got != "" {
		t.Errorf("after a search, it shows %q", got)
	}
	if next := time.Until(f.State().Run.CollationsDue); next < collationsEvery/2 {
		t.Errorf("the next search is in %v", next)
	}
}

// A search may fail because PostgreSQL is busy or shutting down. That repairs no index.
func TestSearchCollations_FailureKeepsResult(t *testing.T) {
	f := nodetest.New("b", recordtest.FailedOver())
	f.WithDatabase(t) // which isn't running
	f.S.Run.Up, f.S.Postgres.StaleCollations = true, stale
	searchCollations(t.Context(), f.Node)
	got := report.NodeState(f.Node, f.View()).GetDiskTrouble()
	if !strings.Contains(got, "sort order") || f.S.Run.CollationsDue.IsZero() {
		t.Errorf("it shows %q; the next search is at %v", got, f.S.Run.CollationsDue)
	}
}

func TestSearchCollations_NoticesRemedy(t *testing.T) {
	failsIn := func(database string) error {
		return &postgres.PartialSearchError{Databases: []string{database}, Err: os.ErrDeadlineExceeded}
	}
	for name, c := range map[string]struct {
		search collationSearch
		want   int
	}{
		"still stale":            {collationSearch{found: stale}, 1},
		"its database fails":     {collationSearch{err: failsIn("shop")}, 1},
		"another database fails": {collationSearch{err: failsIn("wiki")}, 0},
	} {
		f := nodetest.New("b", recordtest.FailedOver())
		c.search.Postgres = f.Postgres
		f.Postgres = c.search
		f.S.Run.Up, f.S.Postgres.StaleCollations = true, stale

		searchCollations(t.Context(), f.Node)

		got, next := len(f.S.Postgres.StaleCollations), time.Until(f.S.Run.CollationsDue)
		if got != c.want || next > time.Minute {
			t.Errorf("%s: %d findings, next search in %v; want %d, within a minute", name, got, next, c.want)
		}
	}
}

// collationSearch is a PostgreSQL whose search has a fixed result.
type collationSearch struct {
	datanode.Postgres
	found []postgres.StaleCollation
	err   error
}

func (s collationSearch) StaleCollations(context.Context) ([]postgres.StaleCollation, error) {
	return s.found, s.err
}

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
