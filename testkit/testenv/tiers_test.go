package testenv

import (
	"flag"
	"strconv"
	"testing"
)

func TestTiers_AreOptInAndNameTheirTarget(t *testing.T) {
	const (
		slowSkipped    = "skip: waits: run make test-all, or set KINESHIM_SLOW=1 and omit -short"
		clusterSkipped = "skip: starts a cluster: run make some-test, or set KINESHIM_SLOW=1 and omit -short"
		longSkipped    = "skip: a long test: run make some-test, or set KINESHIM_LONG=1"
	)
	setShort := func(short bool) {
		if err := flag.Set("test.short", strconv.FormatBool(short)); err != nil {
			t.Fatal(err)
		}
	}
	defer setShort(testing.Short())
	for _, c := range []struct {
		short                           bool
		slow, long                      string
		wantSlow, wantCluster, wantLong string
	}{
		{false, "", "", slowSkipped, clusterSkipped, longSkipped},
		{false, "1", "", "pass", "pass", longSkipped},
		{true, "1", "", slowSkipped, clusterSkipped, longSkipped},
		{false, "", "1", "pass", "pass", "pass"},
	} {
		setShort(c.short)
		t.Setenv(slowVariable, c.slow)
		t.Setenv(longVariable, c.long)
		wantResult(t, c.wantSlow, func(t testing.TB) { Slow(t, "waits") })
		wantResult(t, c.wantCluster, func(t testing.TB) { Cluster(t, "some-test") })
		wantResult(t, c.wantLong, func(t testing.TB) { Long(t, "some-test") })
	}
}
