package appdump

import (
	"bytes"
	"strings"
	"testing"

	. "kineshim/postgres/pgfixture"
)

func TestRestore_CollectsStatistics(t *testing.T) {
	ctx := Context(t)
	n := primaryWithShop(t, ctx)
	d := databases(n, true)

	Check(t, "restore", restore(ctx, d, "shop", bytes.NewReader(dump(t, ctx, d))))
	conn := login(t, ctx, n, shop, `CREATE STATISTICS failing ON (1 / (n - 1)) FROM t`)
	if got := Value(t, ctx, conn, `SELECT count(*) FROM pg_stats WHERE tablename = 't'`); got != "1" {
		t.Errorf("%s columns have statistics; want 1", got)
	}

	Check(t, "restore although ANALYZE fails", restore(ctx, d, "shop", bytes.NewReader(dump(t, ctx, d))))
}

func TestRestore_FailsIfTheDiskFillsDuringAnalyze(t *testing.T) {
	ctx := Context(t)
	n := primaryWithShop(t, ctx)
	d := databases(n, true)
	login(t, ctx, n, shop, `CREATE FUNCTION fill(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS
		'BEGIN RAISE disk_full; END'; CREATE STATISTICS failing ON (fill(n)) FROM t`)

	err := restore(ctx, d, "shop", bytes.NewReader(dump(t, ctx, d)))
	if err == nil || !strings.Contains(err.Error(), "53100") {
		t.Errorf("restore() = %v; want the SQLSTATE of a full disk", err)
	}
}
