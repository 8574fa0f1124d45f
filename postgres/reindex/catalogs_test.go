package reindex_test

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kineshim/internal/fsutil"
	"kineshim/postgres"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/scrub"
	"kineshim/testkit/deadmarks"
	"kineshim/testkit/testenv"
)

// catalogsOnly matches all catalogs, but not their TOAST tables.
const catalogsOnly, withToast = "[a-z_]+", ".*"

func soloPrimary(t *testing.T, ctx context.Context) *Node {
	n := NewNode(t, testenv.Port(t), testenv.Port(t)).WithData(ctx)
	n.StartPrimary(ctx, 1)
	return n
}

// indexFiles returns those of the catalogs whose names match a pattern.
func indexFiles(ctx context.Context, n *Node, pattern string) []string {
	query := `SELECT string_agg(pg_relation_filepath(indexrelid), ' ' ORDER BY indexrelid) FROM pg_index
		WHERE indrelid < 16384 AND indrelid::regclass::text ~ '^(` + pattern + `)$'`
	return strings.Fields(n.ValueIn(ctx, postgres.Database, query))
}

func mark(n *Node, files []string) {
	for _, file := range files {
		Check(n.T, "mark", deadmarks.Set(filepath.Join(n.Config.DataDir, file)))
	}
}

// promoteWithMarks leaves the node without anything that acknowledges commits.
func promoteWithMarks(ctx context.Context, n *Node, files []string, stopped func()) {
	n.T.Helper()
	n.Restart(ctx, func() {
		mark(n, files)
		stopped()
	})
	n.In(ctx, postgres.Database) // as the agent's check does, which creates pg_internal.init
	prewarm(ctx, n)

	_, err := n.Freeze(ctx)
	Check(n.T, "freeze", err)
	_, _, err = n.Promote(ctx, 2)
	Check(n.T, "promote", err)
}

// prewarm opens the promotion's sessions early, as the agent does. Recovery ignores the marks, but
// afterwards they can crash a session that is still loading the catalogs.
func prewarm(ctx context.Context, n *Node) {
	const prepared = `SELECT count(*) FROM pg_stat_activity WHERE state = 'idle' AND query LIKE 'INSERT%'`
	n.Prewarm()
	testenv.Until(n.T, "the epoch's statement is prepared", func() bool {
		return n.ValueIn(ctx, "postgres", prepared) == "1"
	})
}

// plainLogin returns the server's own value of ignore_system_indexes.
func plainLogin(ctx context.Context, n *Node) (string, error) {
	conn, err := n.Dialer.ConnectAs(ctx, false, postgres.Superuser, postgres.Database, nil)
	if err != nil {
		return "", err
	}
	defer pgsession.CloseSession(conn)
	return Value(n.T, ctx, conn, "SHOW ignore_system_indexes"), nil
}

func repairAndRestart(ctx context.Context, n *Node) {
	Check(n.T, "repair", n.RepairCatalogs(ctx))
	if n.Running() {
		n.T.Fatal("sessions from before the repair are still open")
	}

	n.StartPrimary(ctx, 3)
	Check(n.T, "probe", n.Probe(ctx))
}

func TestReindexCatalogs_RebuildsOnlyMarkedIndexes(t *testing.T) {
	for _, catalogs := range []string{"pg_database", "pg_authid", "pg_class", "pg_proc"} {
		t.Run(catalogs, func(t *testing.T) {
			ctx := Context(t)
			n := soloPrimary(t, ctx)
			marked, before := indexFiles(ctx, n, catalogs), indexFiles(ctx, n, catalogsOnly)
			promoteWithMarks(ctx, n, marked, func() {})
			if n.Probe(ctx) == nil {
				t.Fatal("the marks have no effect")
			}

			_, err := n.ReindexCatalogs(ctx)
			Check(t, "rebuild", err)
			if setting, err := plainLogin(ctx, n); setting != "off" {
				t.Errorf("ignore_system_indexes is %q: %v", setting, err)
			}
			for i, file := range indexFiles(ctx, n, catalogsOnly) {
				if rebuilt := file != before[i]; rebuilt != slices.Contains(marked, before[i]) {
					t.Errorf("%s rebuilt: %t", before[i], rebuilt)
				}
			}
			Check(t, "stop", n.StopImmediate(ctx))
			n.StartPrimary(ctx, 3)
			Check(t, "pg_amcheck", n.Amcheck(ctx, postgres.Database))
		})
	}
}

func TestRepairCatalogs_FindsMarksOnUpdatedRows(t *testing.T) {
	ctx := Context(t)
	n := soloPrimary(t, ctx)
	// Each index entry then leads to an old version, at the start of a HOT chain.
	const update = "UPDATE pg_database SET datconnlimit = datconnlimit"
	n.In(ctx, "postgres", update, update)
	promoteWithMarks(ctx, n, indexFiles(ctx, n, "pg_database"), func() {})

	repairAndRestart(ctx, n)
}

func TestRepairCatalogs_LeavesAHealthyPrimaryAlone(t *testing.T) {
	ctx := Context(t)
	n := soloPrimary(t, ctx)
	// These lookups mark the entries of rows that really are dead.
	n.In(ctx, postgres.Database, "CREATE TABLE gone (id int)", "DROP TABLE gone", "CHECKPOINT",
		"DROP TABLE IF EXISTS gone", "CHECKPOINT")
	before := indexFiles(ctx, n, catalogsOnly)
	const query = "SELECT pg_conf_load_time()"
	loaded := n.ValueIn(ctx, "postgres", query)

	Check(t, "repair", n.RepairCatalogs(ctx))
	if !slices.Equal(before, indexFiles(ctx, n, catalogsOnly)) {
		t.Error("an index was rebuilt")
	}
	if n.ValueIn(ctx, "postgres", query) != loaded {
		t.Error("the configuration was reloaded")
	}
}

func TestRepairCatalogs_RefusesIfACatalogHasLostRows(t *testing.T) {
	ctx := Context(t)
	n := soloPrimary(t, ctx)
	heap := n.ValueIn(ctx, "postgres", "SELECT pg_relation_filepath('pg_description')")
	promoteWithMarks(ctx, n, indexFiles(ctx, n, "pg_database"), func() { n.ZeroPage(heap, 1) })

	if err := n.RepairCatalogs(ctx); !errors.Is(err, scrub.ErrDamaged) {
		t.Errorf("repair: %v", err)
	}
	if setting, err := plainLogin(ctx, n); err == nil {
		t.Errorf("a login works, and ignore_system_indexes is %s", setting)
	}
}

func TestRepairCatalogs_SucceedsOnceThereIsSpace(t *testing.T) {
	ctx := Context(t)
	n := soloPrimary(t, ctx)
	promoteWithMarks(ctx, n, indexFiles(ctx, n, "pg_proc"), func() {})

	n.Dir.Space = func(string) (fsutil.Usage, error) { return fsutil.Usage{Free: 1 << 20}, nil }
	if err := n.RepairCatalogs(ctx); !errors.Is(err, postgres.ErrNoRoom) {
		t.Errorf("RepairCatalogs() = %v, want %v", err, postgres.ErrNoRoom)
	}

	n.Dir.Space = fsutil.SpaceOf
	repairAndRestart(ctx, n)
}

func TestPromoteToRepair_LeavesAServerThatCanBePromoted(t *testing.T) {
	for name, hasMarks := range map[string]bool{"all catalogs marked": true, "healthy": false} {
		t.Run(name, func(t *testing.T) {
			ctx := Context(t)
			n := soloPrimary(t, ctx)
			before := indexFiles(ctx, n, withToast)
			n.Restart(ctx, func() {
				if hasMarks {
					mark(n, before)
				}
			})
			Check(t, "repair", n.PromoteToRepair(ctx, 2))

			n.StartPrimary(ctx, 2)
			Check(t, "pg_amcheck", n.Amcheck(ctx, postgres.Database))
			if rebuilt := !slices.Equal(before, indexFiles(ctx, n, withToast)); rebuilt != hasMarks {
				t.Errorf("rebuilt: %t", rebuilt)
			}
		})
	}
}

func TestWithoutSystemIndexes_SparesOwnSessionsAndEndsWithACrash(t *testing.T) {
	ctx := Context(t)
	n := soloPrimary(t, ctx)
	expect := func(want string) {
		t.Helper()
		if setting, err := plainLogin(ctx, n); setting != want {
			t.Errorf("ignore_system_indexes is %q, want %s: %v", setting, want, err)
		}
	}
	err := n.Conf.WithoutSystemIndexes(n.Process.Last().Reload, func() error {
		conn := n.Session(ctx, "postgres")
		defer pgsession.CloseSession(conn)
		Check(t, "reload", n.Conf.Reload(ctx, conn))
		expect("on")
		if n.Value(ctx, "SHOW ignore_system_indexes") != "off" {
			t.Error("one of our own sessions has inherited the setting")
		}
		n.Restart(ctx, func() {})
		expect("off")
		return nil
	})
	if !errors.Is(err, postgres.ErrNotRunning) {
		t.Errorf("after the restart: %v", err)
	}
}
