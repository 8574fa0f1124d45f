package testenv

import (
	"flag"
	"os"
	"strconv"
	"testing"
)

func setShort(t *testing.T, short bool) {
	if err := flag.Set("test.short", strconv.FormatBool(short)); err != nil {
		t.Fatal(err)
	}
}

func TestRoot_IsLeftOutOfShortRunsUnlessStrict(t *testing.T) {
	defer setShort(t, testing.Short())
	setShort(t, true)

	t.Setenv(strictVariable, "")
	wantResult(t, "skip: needs root: run make test-all, or omit -short", Root)

	want := "pass"
	if os.Geteuid() != 0 {
		want = "fail: needs root (KINESHIM_TEST_STRICT=1 forbids skipping)"
	}
	t.Setenv(strictVariable, "1")
	wantResult(t, want, Root)
}

func TestTiers_AreOptInAndNameTheirTarget(t *testing.T) {
	const (
		slowSkipped    = "skip: waits: run make test-all, or set KINESHIM_SLOW=1 and omit -short"
		clusterSkipped = "skip: starts a cluster: run make some-test, or set KINESHIM_SLOW=1 and omit -short"
		longSkipped    = "skip: a long test: run make some-test, or set KINESHIM_LONG=1"
	)
	defer setShort(t, testing.Short())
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
		setShort(t, c.short)
		t.Setenv(slowVariable, c.slow)
		t.Setenv(longVariable, c.long)
		wantResult(t, c.wantSlow, func(t testing.TB) { Slow(t, "waits") })
		wantResult(t, c.wantCluster, func(t testing.TB) { Cluster(t, "some-test") })
		wantResult(t, c.wantLong, func(t testing.TB) { Long(t, "some-test") })
	}
}
