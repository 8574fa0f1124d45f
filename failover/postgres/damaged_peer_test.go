package postgres

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A damaged page of a primary that is alone must not keep everything else on that one disk for
// ever. But the data that a copy would replace may have the page as it was.
func TestADamagedPrimaryCanBeCopied(t *testing.T) {
	ctx := testContext(t)
	portA, portB := freePort(t), freePort(t)
	a, b := newNode(t, portA, portB).withData(ctx), newNode(t, portB, portA)
	a.startPrimary(ctx, 1)
	a.sql(ctx, `CREATE TABLE t (i int); INSERT INTO t SELECT generate_series(1, 1000)`)
	path := filepath.Join(a.cfg.DataDir, a.value(ctx, `SELECT pg_relation_filepath('t')`))
	a.sql(ctx, `CHECKPOINT`)
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	check(t, "open the table", err)
	defer f.Close()
	_, err = f.WriteAt([]byte("damage"), 8<<10+4000)
	check(t, "damage a page", err)
	check(t, "clone", b.Clone(ctx, "", nil))
	if err := b.Clone(ctx, "", nil); err == nil || !strings.Contains(err.Error(), "may still have them whole") {
		t.Errorf("good data were replaced: %v", err)
	}
	check(t, "start", b.Start(ctx, nil))
	if got := b.value(ctx, `SELECT count(*) > 0 FROM pg_class`); got != "t" {
		t.Errorf("the copy has no catalog: %s", got)
	}
}
