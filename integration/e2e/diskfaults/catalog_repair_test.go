package diskfaults

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/testkit/wait"
)

// logged counts the lines of a phase in a node's log.
func (r *rig) logged(node, phase string) int {
	return bytes.Count(r.readLog(node), []byte(`"phase":"`+phase+`"`))
}

func readIfExists(path string) []byte {
	content, _ := os.ReadFile(path)
	return content
}

// catalogFiles lists the files of our own databases' catalogs. Any rebuild changes one of them.
func (r *rig) catalogFiles(node string) []string {
	const query = "SELECT pg_relation_filepath(oid) FROM pg_class WHERE oid < 16384 ORDER BY oid"
	return slices.Concat(r.sql(node, "postgres", query), r.sql(node, kubernetes, query))
}

func TestCatalogRepair_NotAfterHealthyPromotions(t *testing.T) {
	begin(t, true)
	r, a, b := remedyRig(t)
	before := r.catalogFiles(a)

	r.must(r.Switchover(r.ctx, b))
	r.endsHealthy()
	r.must(r.KillNode(b))
	r.recoversAlone(a, b)

	for _, node := range cluster.DataNodes {
		if checks := r.logged(node, "catalog_check"); checks > 0 {
			t.Errorf("%s has checked its catalogs %d times", node, checks)
		}
	}
	if !slices.Equal(before, r.catalogFiles(a)) {
		t.Error("a catalog was rebuilt")
	}
}

// Failed lookups and crashes are symptoms, but here the catalogs aren't their cause.
func TestCatalogRepair_WrongDiagnosisChangesNothing(t *testing.T) {
	begin(t, true)
	r, a, b := remedyRig(t)
	before := r.catalogFiles(a)
	r.must(r.KillNode(a))
	r.serves(b)

	r.sql(b, kubernetes, "ALTER TABLE IF EXISTS kineshim.probe RENAME TO hidden")
	r.catch("the catalogs are checked", func() bool { return r.logged(b, "catalog_check") > 0 })
	r.sql(b, kubernetes, "ALTER TABLE IF EXISTS kineshim.hidden RENAME TO probe")

	for r.logged(b, "promote_to_repair") == 0 {
		promotions := r.logged(b, "promoted")
		r.must(r.KillPostgres(b))
		r.catch("the next promotion", func() bool { return r.logged(b, "promoted") > promotions })
	}

	r.recoversAlone(b, a)
	r.must(r.NoDamageFound())
	if !slices.Equal(before, r.catalogFiles(b)) {
		t.Error("a catalog was rebuilt")
	}
}

// No login or statement of ours uses pg_description, so the first symptom is a scrub's lookup.
func TestCatalogRepair_PrecedesAScrubsVerdict(t *testing.T) {
	begin(t, true)
	r, a, b := remedyRig(t)
	wantRebuilt := r.markStandby(a, b, kubernetes, "pg_description")

	r.must(r.KillNode(a))
	r.recoversAlone(b, a)
	wantRebuilt()
}

// Each restart begins the repair again, so one cluster can be killed at one step after the other.
func TestCatalogRepair_KilledAtEachStep(t *testing.T) {
	begin(t, true)
	for _, victim := range []string{"server", "postgres"} {
		// Marks in pg_database prevent logins. Those in pg_class need a promotion just for the repair.
		for _, catalog := range []string{"pg_database", "pg_class"} {
			t.Run(victim+"."+catalog, func(t *testing.T) {
				t.Parallel()
				killRepairAtEachStep(t, victim, catalog)
			})
		}
	}
}

func killRepairAtEachStep(t *testing.T, victim, catalog string) {
	r, a, b := remedyRig(t)

	// A restarted server can take over a minute to reach the repair again.
	ctx, cancel := context.WithTimeout(t.Context(), 2*testWithin)
	defer cancel()
	r.ctx = ctx

	heap := r.sql(a, "postgres", "SELECT pg_relation_filepath('"+catalog+"')")[0]
	dir := filepath.Join(r.pgdata(b), filepath.Dir(heap))
	wantRebuilt := r.markStandby(a, b, "postgres", catalog)

	indexes := len(r.sql(a, "postgres", "SELECT indexrelid FROM pg_index WHERE indrelid = '"+catalog+"'::regclass"))
	rebuilt := watchRelationMap(dir)

	r.must(r.KillNode(a))
	for _, step := range r.repairSteps(b, dir) {
		if step.onlyFor != "" && step.onlyFor != catalog {
			continue
		}

		last := step.progress()
		r.catch(step.name, func() bool {
			previous := last
			last = step.progress()
			return last > previous || rebuilt() == indexes // on a busy machine, an earlier kill can be late
		})
		r.killAndRestart(b, victim)
		r.logf("killed at %s; %d of %d indexes are rebuilt", step.name, rebuilt(), indexes)
	}
	r.catch("the last commit", func() bool { return rebuilt() == indexes })
	r.killAndRestart(b, victim)

	r.recoversAlone(b, a)
	wantRebuilt()
	if setting := r.sql(b, shop, "SHOW ignore_system_indexes")[0]; setting != "off" {
		t.Errorf("ignore_system_indexes is %s", setting)
	}
}

// repairStep is a step of the repair. Its progress increases each time that the repair reaches it.
type repairStep struct {
	name, onlyFor string
	progress      func() int
}

// repairSteps returns the steps for a catalog whose files are in dir.
func (r *rig) repairSteps(node, dir string) []repairStep {
	return []repairStep{
		{name: "the change of the configuration", progress: func() int {
			conf := readIfExists(filepath.Join(r.pgdata(node), "postgresql.auto.conf"))
			return strings.Count(string(conf), "ignore_system_indexes")
		}},
		{name: "the lockout of other roles", onlyFor: "pg_class", progress: func() int {
			rules, err := os.ReadFile(filepath.Join(r.DataDir(node), "postgres", "pg_hba.conf"))
			r.must(err)
			return -len(rules)
		}},
		{name: "the check", progress: func() int { return r.logged(node, "catalog_check") }},
		{name: "the start of the rebuild", progress: func() int { return r.logged(node, "catalog_rebuild") }},
		{name: "the rebuild's first file", progress: func() int {
			files, _ := filepath.Glob(filepath.Join(dir, "[0-9]*[0-9]")) // the pattern is valid
			return len(files)
		}},
		{name: "the commit of one index", progress: watchRelationMap(dir)},
	}
}

// watchRelationMap returns a function that counts the entries in a directory's relation map that
// have changed since. The rebuild of an index of pg_class or pg_database commits by changing its
// entry.
func watchRelationMap(dir string) (changed func() int) {
	const headerBytes, entryBytes, maxEntries = 8, 8, 62 // from relmapper.c
	path := filepath.Join(dir, "pg_filenode.map")
	original := readIfExists(path)

	return func() (count int) {
		current := readIfExists(path)
		for i := range maxEntries {
			at := headerBytes + i*entryBytes
			if !bytes.Equal(original[at:at+entryBytes], current[at:at+entryBytes]) {
				count++
			}
		}
		return count
	}
}

func (r *rig) killAndRestart(node, victim string) {
	r.must(r.FreezeKineshim(node)) // or the repair would continue while the processes are listed
	if victim == "server" {
		r.must(r.KillNode(node))
		r.must(r.Start(r.ctx, node))
		return
	}

	if err := r.KillPostgres(node); err != nil && len(r.PostgresPIDs(node)) > 0 {
		r.t.Fatal(err)
	}
	r.must(r.ThawNode(node))
}

// catch is like until, for a moment that lasts only milliseconds.
func (r *rig) catch(what string, happened func() bool) {
	r.t.Helper()
	for began := time.Now(); !happened(); wait.For(r.ctx, 2*time.Millisecond) {
		if time.Since(began) > stepWithin || r.ctx.Err() != nil {
			r.t.Fatalf("timeout while waiting for %s", what)
		}
	}
}
