package diskfaults

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/health/healthcode"
)

// hasSpreadOldRows reports whether a primary's stale page has left duplicate keys on the other node,
// which has taken over. That is a documented limit, but the status must report it.
func (c *trial) hasSpreadOldRows() bool {
	stalePageOnPrimary := c.role == onPrimary && c.kind == rolledBack && c.target.database() == shop
	if !stalePageOnPrimary || c.primary() == c.victim {
		return false
	}
	return c.numbers(c.primary(), shop, "SELECT count(*) - count(DISTINCT id) FROM sold")[0] > 0
}

// reportsDuplicateKeys gives both copies such keys, and waits until the standby b has taken over and says so.
func (r *rig) reportsDuplicateKeys(a, b string) {
	r.t.Helper()

	// This is the table that a stale page leaves behind, once WAL has carried it to both copies.
	const setUnique = "UPDATE pg_index SET indisunique = NOT indisunique WHERE indexrelid = 'sold_pkey'::regclass"
	r.sql(a, shop, setUnique)
	r.sql(a, shop, "INSERT INTO sold (id, n, note) SELECT id, -1, note FROM sold ORDER BY id LIMIT 1")
	r.sql(a, shop, setUnique)

	// A finding on a makes b take over, and rebuild the table's indexes.
	path := filepath.Join(r.pgdata(a), r.settledFile(a, shop, "sold"))
	r.evictBuffers(a)
	intact, err := os.ReadFile(path)
	r.must(err)
	r.must(overwrite(path, pageBytes/2, []byte("not what was written")))
	r.verify()
	r.serves(b)

	r.must(overwrite(path, 0, intact[:pageBytes]))
	r.reports(b, cluster.Failing(healthcode.DataUnverified, b))
	r.names(b, "sold_pkey", "backup", "#a-table-has-duplicate-keys")
	if why := r.verify(); !strings.Contains(why, "verify "+b) {
		r.t.Fatalf("verify() = %q; want a failure on %s", why, b)
	}
}

func TestRemedy_DuplicateKeysOfAnApplication(t *testing.T) {
	begin(t, true)
	r, a, b := spentRig(t)
	r.settle(a)
	r.reportsDuplicateKeys(a, b)

	// The finding outlives every process, on whichever server becomes the primary.
	r.armed()
	r.cutPower(a, b)
	r.must(r.Start(r.ctx, a))
	r.must(r.Start(r.ctx, b))
	r.armed()
	primary := r.Primary(r.ctx)
	r.reports(primary, cluster.Failing(healthcode.DataUnverified, primary))
	r.names(primary, "sold_pkey")

	const duplicates = "SELECT ctid FROM sold WHERE id IN (SELECT id FROM sold GROUP BY id HAVING count(*) > 1)"
	outdated := r.sql(primary, shop, duplicates+" AND n = -1")
	r.sql(primary, shop, "DELETE FROM sold WHERE ctid = '"+outdated[0]+"'")

	r.until("both copies are intact", r.verify)
	r.must(r.askShop(r.ctx, primary))
	r.must(r.amcheck(primary, shop))
}

func TestRemedy_DuplicateKeysAreRestoredFromABackup(t *testing.T) {
	begin(t, true)
	r, a, b := remedyRig(t)
	r.settle(a)
	r.setUpBackup(a)
	beforeTheDamage := time.Now().Format(time.RFC3339Nano)
	r.reportsDuplicateKeys(a, b)

	_, err := r.shimctl(b, "replace shop", "backup", "restore", "--database", shop, "--at", beforeTheDamage)
	r.must(err)

	r.until("both copies are intact", r.verify)
	r.must(r.askShop(r.ctx, b))
	r.must(r.amcheck(b, shop))
}
