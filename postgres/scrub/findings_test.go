package scrub_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"testing"

	"kineshim/internal/damage"
	"kineshim/postgres"
	"kineshim/postgres/collations"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/scrub"
	"kineshim/postgres/statedir"
	"kineshim/testkit/deadmarks"
)

func readFile(t *testing.T, n *Node, file string) []byte {
	b, err := os.ReadFile(filepath.Join(n.Config.DataDir, file))
	Check(t, "read", err)
	return b
}

// stale puts back one page of a file's earlier content.
func stale(old []byte, n int) fault {
	return func(b []byte) []byte { copy(b[n*page:], old[n*page:][:page]); return b }
}

func filesIn(v damage.Verdict) (files []string) {
	for _, f := range v {
		files = append(files, f.File)
	}
	slices.Sort(files)
	return files
}

// No page has a wrong checksum, and none is in shared_buffers.
func TestScrub_FindsDamageInBothRolesAndSpreadsNone(t *testing.T) {
	ctx := Context(t)
	a, b := filledPair(t, ctx)
	databases := []string{postgres.Database, shop.Database}
	faults := map[string]fault{}
	for _, db := range databases {
		a.In(ctx, db, `CREATE TABLE unhinted (id int PRIMARY KEY) WITH (autovacuum_enabled = off)`,
			`INSERT INTO unhinted VALUES (1)`, `CHECKPOINT`)
		file := fileOf(t, ctx, a, db, table("unhinted"))
		faults[file] = stale(readFile(t, a, file), 0)
		a.In(ctx, db, `INSERT INTO unhinted VALUES (2)`)
		faults[fileOf(t, ctx, a, db, table("large"))] = overwrite(5*page, page, 0)
	}
	faults[fileOf(t, ctx, a, postgres.Database, toast)] = overwrite(page, page, 0)
	block, err := strconv.Atoi(a.ValueIn(ctx, shop.Database,
		`SELECT (ctid::text::point)[0] FROM pg_class WHERE relname = 'role_table_grants'`))
	Check(t, "a page of pg_class that has only views", err)
	faults[fileOf(t, ctx, a, shop.Database, table("pg_class"))] = overwrite(block*page, page, 0)
	a.Restart(ctx, func() {
		for file, f := range faults {
			inject(t, a, file, f)
		}
	})
	inRecovery := expect(t, ctx, a, damage.Files)
	a.MakePrimary(ctx, 2)
	found := expect(t, ctx, a, damage.Files)
	if want := slices.Sorted(maps.Keys(faults)); !slices.Equal(filesIn(found), want) || !slices.Equal(found, inRecovery) {
		t.Errorf("want %v; in recovery: %v; on the primary: %v", want, inRecovery, found)
	}
	inspector, err := a.Process.ConnectToInspect(ctx, shop.Database)
	Check(t, "connect", err)
	defer pgsession.CloseSession(inspector)
	_, err = collations.Search(ctx, inspector)
	Check(t, "collations", err)
	b.TakeOver(ctx, a, 3)
	for _, db := range databases {
		Check(t, db, b.Amcheck(ctx, db))
		if rows := b.ValueIn(ctx, db, `SELECT count(ctid) FROM unhinted`); rows != "2" {
			t.Errorf("%s has %s rows", db, rows)
		}
	}
	expect(t, ctx, b, damage.None)
}

func TestScrub_WithdrawsOnlyWhatIsRepaired(t *testing.T) {
	ctx := Context(t)
	a, _ := filledPair(t, ctx)
	const create = `CREATE TABLE t WITH (autovacuum_enabled = off) AS SELECT generate_series(1, 1000) AS id`
	a.In(ctx, postgres.Database, create)                                     // only shared_buffers shows its loss
	a.In(ctx, shop.Database, create, `CREATE INDEX ON t (id)`, `CHECKPOINT`) // only the index does
	key := fileOf(t, ctx, a, shop.Database, table("small_pkey"))
	old := readFile(t, a, key)
	a.In(ctx, shop.Database, `DELETE FROM small WHERE id = 9`, `VACUUM (INDEX_CLEANUP on) small`, `CHECKPOINT`)
	inject(t, a, key, stale(old, 1))
	a.In(ctx, postgres.Database, `SELECT count(*) FROM t`, `CHECKPOINT`)
	a.ZeroPage(fileOf(t, ctx, a, postgres.Database, table("t")), 1)
	a.ZeroPage(fileOf(t, ctx, a, shop.Database, table("t")), 1)
	found := expect(t, ctx, a, damage.Files)
	if len(found) != 3 || !slices.Contains(filesIn(found), key) {
		t.Fatalf("found %v", found)
	}
	a.Restart(ctx, func() {})
	recheck(t, ctx, a, found, 0)
	a.MakePrimary(ctx, 2)
	a.In(ctx, shop.Database, `REINDEX TABLE t`, `VACUUM t`)
	recheck(t, ctx, a, found, 0)
	for i, remedy := range [][2]string{
		{shop.Database, `REINDEX INDEX small_pkey`}, {postgres.Database, `DROP TABLE t`}, {"postgres", `DROP DATABASE shop`},
	} {
		a.In(ctx, remedy[0], remedy[1])
		recheck(t, ctx, a, found, i+1)
	}
}

// The page is back, so the files are intact, and only a primary heeds the marks.
func TestScrub_FindsDeadMarksInOwnIndexes(t *testing.T) {
	ctx := Context(t)
	a, _ := filledPair(t, ctx)
	file := fileOf(t, ctx, a, postgres.Database, table("small"))
	var repair func()
	a.Restart(ctx, func() { repair = inject(t, a, file, overwrite(page, page, 0)) })
	a.MakePrimary(ctx, 2)
	a.In(ctx, postgres.Database, `SET enable_sort = off`, `SELECT ctid FROM small ORDER BY id`)
	a.Restart(ctx, repair)
	a.MakePrimary(ctx, 3)
	found := expect(t, ctx, a, damage.Files)
	a.Restart(ctx, func() {})
	recheck(t, ctx, a, found, 0)
	a.MakePrimary(ctx, 4)
	Check(t, "reindex", a.Reindex(ctx, []damage.Place{found.Worst().Place}))
	recheck(t, ctx, a, found, 1)
}

// markAllDead leaves an application's index as a checkpoint can write that of a job queue: its
// entries are marked as dead, while the table's file has their live rows. It returns the index's
// file.
func markAllDead(t *testing.T, ctx context.Context, primary *Node, index string) string {
	file := fileOf(t, ctx, primary, shop.Database, table(index))
	primary.Restart(ctx, func() { Check(t, "mark", deadmarks.Set(filepath.Join(primary.Config.DataDir, file))) })
	primary.MakePrimary(ctx, 2)
	return file
}

// storedBy050Dev is a damaged.json of 0.5.0-dev, which took dead marks for damage, without the
// optional checksum. It takes the files of an index and of a table.
const storedBy050Dev = `{"pages":0,"at":"2027-01-01T00:00:00Z","scope":"files","what":"the commit log","findings":[
	{"scope":"files","what":"the commit log","check":"file_scrub","file":"pg_xact","evidence":"commit 3"},
	{"scope":"applications","what":"page 1 of file %[1]s marks a live row as dead","check":"file_scrub",
		"database":"shop","file":"%[1]s","evidence":"inconsistent 0 0 0"},
	{"scope":"applications","what":"page 1 of file %[2]s treats committed transaction 9 as aborted","check":"file_scrub",
		"database":"shop","file":"%[2]s","evidence":"reverted 0 1 1"}]}`

func TestScrub_IgnoresDeadMarksAndWithdrawsStoredFindings(t *testing.T) {
	ctx := Context(t)
	a, _ := filledPair(t, ctx)
	index := markAllDead(t, ctx, a, "small_pkey")
	expect(t, ctx, a, damage.None)

	var stored statedir.Damage
	content := fmt.Sprintf(storedBy050Dev, index, fileOf(t, ctx, a, shop.Database, table("large")))
	Check(t, "decode", json.Unmarshal([]byte(content), &stored))
	recheck(t, ctx, a, stored.Findings, 3)

	// The marks may be real, so the agent rebuilds the index of a withdrawn finding. That also ends a
	// finding in a table that is too busy to pass.
	Check(t, "reindex", a.Reindex(ctx, []damage.Place{{Database: shop.Database, File: index}}))
	recheck(t, ctx, a, stored.Findings, 3)
	Check(t, "pg_amcheck", a.Amcheck(ctx, shop.Database))
}

func TestScrub_ScopesAndLimits(t *testing.T) {
	ctx := Context(t)
	a, _ := filledPair(t, ctx)
	a.In(ctx, shop.Database, `SET ROLE clerk`, `ALTER DATABASE shop IS_TEMPLATE true`)
	a.ZeroPage("base/1/1255", 1) // template1's pg_proc
	damageAll := func(names ...string) {
		for _, name := range names {
			inject(t, a, fileOf(t, ctx, a, shop.Database, table(name)), flip(4000))
		}
	}
	damageAll("large_pkey", "large_hash")
	known := expect(t, ctx, a, damage.Applications)
	damageAll("small", "small_pkey", "large_id_seq")
	r := a.Scrub(ctx, damage.Request{Known: known})
	counts := map[damage.Scope]int{}
	for _, f := range known.With(r.Found...) {
		counts[f.Scope]++
	}
	if !maps.Equal(counts, map[damage.Scope]int{damage.Applications: scrub.MaxPlaces, damage.Templates: 1}) {
		t.Errorf("after %v: %+v", known, r)
	}
	r = a.Scrub(ctx, damage.Request{Covers: damage.OwnDatabases, Known: known})
	if !reflect.DeepEqual(r, damage.Report{}) {
		t.Errorf("our own databases: %+v", r)
	}
}
