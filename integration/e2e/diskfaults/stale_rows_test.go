package diskfaults

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"kineshim/integration/harness/cluster"
)

// A disk loses the write that deletes replaced rows. The page then contradicts no index and no
// digest, but its rows have lost their large values.
func TestStalePage_BringsBackReplacedRows(t *testing.T) {
	begin(t, true)

	t.Run("PrimaryDeletesThem", func(t *testing.T) {
		t.Parallel()
		r, primary, standby := spentRig(t)
		restorePage := r.deleteReplacedRows(primary)

		r.cutPower(primary, standby)
		c := r.newTrial(primary)
		c.kind, c.file = rolledBack, restorePage(primary)
		c.start(primary)
		r.serves(primary)
		r.untilTrue(primary, kubernetes, "SELECT count(*) = 1 FROM kine WHERE name = '"+replacedKey+"'")

		c.start(standby)
		c.settle()
		c.failOver()
		if c.found != "" {
			t.Errorf("the cluster reports damage: %s", c.found)
		}
	})

	t.Run("StandbyIsCloned", func(t *testing.T) {
		t.Parallel()
		r, primary, standby := spentRig(t)
		restorePage := r.deleteReplacedRows(primary)

		r.must(r.Stop(r.ctx, standby))
		c := r.newTrial(standby)
		c.file = restorePage(standby)
		c.start(standby)

		if c.settle(); !c.repaired {
			t.Errorf("%s was not repaired", standby)
		}
		c.failOver()
	})
}

const replacedKey = dataPrefix + "replaced"

// deleteReplacedRows compacts a page that has only replaced rows of one key. restorePage gives a
// member the page's contents from before the compaction, and returns the file.
func (r *rig) deleteReplacedRows(primary string) (restorePage func(node string) string) {
	// The values are in the TOAST table, so a page holds about 50 of these rows.
	const versions, valueBytes = 200, 5000

	// Without free space in older pages, the rows fill new ones. They are too few for the engine to
	// request a vacuum, which would remove their index entries.
	r.compact(primary)
	r.sql(primary, kubernetes, "VACUUM FULL kine")

	rng := newRand(0, 4)
	for range versions {
		r.put(primary, "replaced", randomValue(rng, valueBytes))
	}

	page := r.numbers(primary, kubernetes, fmt.Sprintf(
		"SELECT %s FROM kine GROUP BY 1 HAVING bool_and(name = '%s') ORDER BY 1 LIMIT 1", pageOfRow, replacedKey))[0]
	file := "pgdata/" + r.sql(primary, kubernetes, "SELECT pg_relation_filepath('kine')")[0]
	readPage := func() []byte {
		r.checkpoint(primary, cluster.Other(primary))
		contents, err := os.ReadFile(filepath.Join(r.DataDir(primary), file))
		r.must(err)
		return contents[page*pageBytes : (page+1)*pageBytes]
	}

	older := readPage()
	r.compact(primary)
	// Otherwise the primary's next read would prune the page, and its image would repair the standby's.
	r.sql(primary, kubernetes, "VACUUM (INDEX_CLEANUP OFF, PROCESS_TOAST false) kine")
	if bytes.Equal(readPage(), older) {
		r.t.Fatalf("the compaction has not changed page %d", page)
	}

	return func(node string) string {
		r.must(overwrite(filepath.Join(r.DataDir(node), file), page*pageBytes, older))
		return file
	}
}
