package appdump

import (
	"bytes"
	"strings"
	"testing"
	"time"

	. "kineshim/postgres/pgfixture"
)

func TestPaced_WaitsOnlyWhileCommitsWould(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	const patience = 2 * time.Second

	// The dump has one step, so a reader that waits takes patience, and must still finish.
	expect := func(when string, wantWait bool) {
		t.Helper()
		var read bytes.Buffer
		began := time.Now()
		n, err := read.ReadFrom(databases(a, true).paced(ctx, strings.NewReader(strings.Repeat("x", paceBytes))))
		took := time.Since(began)
		if err != nil || n != paceBytes || (took >= patience) != wantWait {
			t.Errorf("%s: read %d bytes in %v, %v; want a wait: %v", when, n, took, err, wantWait)
		}
	}
	expect("the standby keeps up", false)

	defer FreezeProcess(t, b.Backend(ctx, "walreceiver"))()
	a.SQL(ctx, "SET synchronous_commit = local; CREATE TABLE t AS SELECT repeat('x', 1000) FROM generate_series(1, 4000)")
	expect("the standby lags", true)

	Check(t, "go solo", a.ConnectSolo(ctx))
	expect("the primary is solo", false)
}
