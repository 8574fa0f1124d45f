package diskfaults

import (
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// judge checks a copy without kineshim's scrub or its caches. The node must be the primary, because a
// standby ignores the marks on dead index entries.
func (c *trial) judge(primary string) {
	c.t.Helper()
	databases := []string{c.target.database()}
	if !c.live || relations[c.target] == "" { // the file may belong to any, or to all
		databases = []string{"postgres", kubernetes, shop}
	}
	for _, database := range databases {
		if err := c.amcheck(primary, database); err != nil {
			c.wrongIn(database, err)
		}
	}
	c.compareKeyRows(primary)
	c.compareShop()
	c.logf("judged the copy on %s", primary)
}

// amcheck checks all tables and B-trees of a database, and that each row is in its indexes.
func (r *rig) amcheck(primary, database string) error {
	r.sql(primary, database, "CREATE EXTENSION IF NOT EXISTS amcheck")
	cmd := exec.CommandContext(r.ctx, filepath.Join(postgresDir(r.t, "--bindir"), "pg_amcheck"), "--heapallindexed",
		"--host", filepath.Join(r.DataDir(primary), "sock"), "--port", fmt.Sprint(r.Ports(primary).Postgres),
		"--username", "kineshim", database)
	cmd.Env = append(os.Environ(), "PGPASSWORD="+r.superuser)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("pg_amcheck of %s on %s: %w\n%.2000s", database, primary, err, out)
	}
	r.sql(primary, database, "DROP EXTENSION IF EXISTS amcheck") // an application could not restore its dump
	return nil
}

// compareKeyRows compares kine's table with the model, by its heap and by its primary key.
func (r *rig) compareKeyRows(primary string) {
	r.t.Helper()
	// OFFSET keeps the planner from using an index on the name.
	const read = `SELECT name || ' ' || encode(value, 'hex') FROM (
		SELECT DISTINCT ON (name) name, value, deleted FROM (SELECT * FROM kine WHERE id > 0 ORDER BY id OFFSET 0) k
		WHERE name LIKE '` + dataPrefix + `%' ORDER BY name, id DESC) newest WHERE deleted = 0 ORDER BY name`
	var want []entry
	for _, e := range r.model.sorted() {
		want = append(want, entry{Key: e.Key, Sum: e.Sum})
	}
	for _, without := range []string{"seqscan", "indexscan"} {
		var got []entry
		for _, row := range r.sql(primary, kubernetes, "SET enable_bitmapscan = off; SET enable_"+without+" = off", read) {
			key, encoded, _ := strings.Cut(row, " ")
			value, err := hex.DecodeString(encoded)
			r.must(err)
			got = append(got, entry{Key: key, Sum: crc32.ChecksumIEEE(value)})
		}
		r.must(same("kine's table on "+primary+" without "+without, got, want))
	}
}
