package diskfaults

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/health/healthcode"
	"kineshim/postgres/pgexec"
)

// In these tests, an operator gives up acknowledged writes, and the server that has them returns.

// recoversDoomedKeys requires that the keys of writeDoomed are missing and reported, and that the node
// recovers them. It returns the output of lost-writes list.
func (r *rig) recoversDoomedKeys(node string) (listed string) {
	r.t.Helper()
	r.armed()
	if n := r.doomedKeys(node); n != 0 {
		r.t.Fatalf("%d keys were not lost", n)
	}

	listed, err := r.shimctl(node, "", "lost-writes", "list")
	r.must(err)
	if n := strings.Count(listed, lostPrefix); n != lostKeys {
		r.t.Fatalf("%d acknowledged keys were lost, and %d are listed: %s", lostKeys, n, listed)
	}
	if strings.Contains(listed, "never acknowledged") {
		r.t.Errorf("acknowledged writes are called harmless: %s", listed)
	}
	r.reports(cluster.Other(node), cluster.Failing(healthcode.WritesLost, r.Name(node)))

	_, err = r.shimctl(node, "", "lost-writes", "recover")
	r.must(err)
	if n := r.doomedKeys(node); n != lostKeys {
		r.t.Errorf("%d of %d keys were recovered", n, lostKeys)
	}
	return listed
}

// dumpKept follows the manual to dump a table from the directory that lost-writes list has named.
func (r *rig) dumpKept(node, listed, table string) string {
	r.t.Helper()
	kept := regexp.MustCompile(`/\S+/pgdata\.lost-[\w-]+`).FindString(listed)
	if kept == "" {
		r.t.Fatalf("no data directory is kept: %s", listed)
	}
	programs, err := pgexec.FindPrograms(r.ctx, "", kept)
	r.must(err)

	work := filepath.Join(r.DataDir(node), "recovered")
	script := strings.NewReplacer(
		"/usr/lib/postgresql/15/bin", programs.Dir, "/var/lib/kineshim/pgdata.kept-TIME", kept, "/var/tmp/kept", work,
		"TABLE", table,
	).Replace(strings.Join(emergencyLines(r.t, "Dump from a kept directory", "^    .*"), "\n"))
	r.runAsOwner(r.DataDir(node), "trap 'pg_ctl -D . stop' ERR\n"+script+"\npg_restore -f rows.sql "+table+".dump")

	rows, err := os.ReadFile(filepath.Join(work, "rows.sql"))
	r.must(err)
	return string(rows)
}

func (r *rig) discardLostWrites(node string) {
	r.t.Helper()
	_, err := r.shimctl(node, "discard", "lost-writes", "discard")
	r.must(err)
}

// force promotes the node as soon as the witness has stopped hearing the other one.
func (r *rig) force(node string) {
	r.until(node+" is promoted", func() string {
		if out, err := r.shimctl(node, "promote "+r.Name(node), "promote", r.Name(node), "--force"); err != nil {
			return out
		}
		return ""
	})
	r.serves(node)
}

// Both servers begin a timeline with the same number at the same position, and then another one. So
// their history files agree beyond the point where their WAL differs.
func TestForcedPromotion_SavesWritesOfTwinTimelines(t *testing.T) {
	begin(t, false)
	r, a, b := remedyRig(t)
	restart := func(node string) {
		r.cutPower(node)
		r.must(r.Start(r.ctx, node))
		r.serves(node)
	}

	r.settle(a)
	r.armed()
	r.cutPower(a, b)
	r.must(r.Start(r.ctx, a))
	r.serves(a)
	r.writeDoomed(a)
	r.sql(a, "postgres", "CHECKPOINT")
	restart(a)
	r.cutPower(a)

	r.must(r.Start(r.ctx, b))
	r.force(b)
	for range lostKeys {
		r.put(b, "after-the-loss", randomValue(newRand(0, 0), 2000))
	}
	restart(b)

	r.must(r.Start(r.ctx, a))
	r.recoversDoomedKeys(a)
}
