package scrub_test

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"kineshim/internal/damage"
	. "kineshim/postgres/pgfixture"
	"kineshim/testkit/testenv"
)

// usage returns the CPU time and the bytes read of this process and of a server, with the sessions
// that have ended.
func usage(t *testing.T, n *Node) (cpu time.Duration, bytes int64) {
	time.Sleep(200 * time.Millisecond) // for the postmaster to reap them
	pid, _, _ := strings.Cut(ReadAll(t, filepath.Join(n.Config.DataDir, "postmaster.pid")), "\n")
	for _, process := range []string{"self", pid} {
		var read int64
		_, err := fmt.Sscanf(ReadAll(t, "/proc/"+process+"/io"), "rchar: %d", &read)
		Check(t, "bytes read", err)
		bytes += read
		for _, field := range strings.Fields(ReadAll(t, "/proc/"+process+"/stat"))[13:17] {
			ticks, err := strconv.Atoi(field)
			Check(t, "CPU time", err)
			cpu += time.Duration(ticks) * 10 * time.Millisecond
		}
	}
	return cpu, bytes
}

func TestScrubCost_RandomKey(t *testing.T) {
	if os.Getenv("KINESHIM_COST") != "1" {
		t.Skip("a measurement: run make damage-test COST=1")
	}
	t.Setenv("KINESHIM_SLOW", "1")
	ctx := t.Context()
	n := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	n.StartPrimary(ctx, 1)
	n.In(ctx, "postgres", "CREATE DATABASE shop")
	for i, megabytes := range []int64{200, 2000} {
		const rowsPerMB = 3800
		n.In(ctx, "shop", "DROP TABLE IF EXISTS t", fmt.Sprintf(`CREATE TABLE t WITH (autovacuum_enabled = off) AS
			SELECT hashint8extended(generate_series(1, %d), 0) AS id, repeat('x', 200)`, megabytes*rowsPerMB),
			"CREATE UNIQUE INDEX ON t (id)")
		size := n.ValueIn(ctx, "shop", "SELECT pg_total_relation_size('t') / 1000000")
		measure := func(what string, covers damage.Coverage, limitMB int64) {
			cpuBefore, bytesBefore := usage(t, n)
			began := time.Now()
			r := n.Scrub(ctx, damage.Request{Covers: covers})
			took := time.Since(began)
			cpu, bytes := usage(t, n)
			readMB := (bytes - bytesBefore) / 1e6
			t.Logf("%s MB, %s: %.1f s, %v of CPU time, %d MB read", size, what, took.Seconds(), cpu-cpuBefore, readMB)
			if !reflect.DeepEqual(r, damage.Report{}) || readMB > limitMB {
				t.Errorf("want at most %d MB: %+v", limitMB, r)
			}
		}
		n.Restart(ctx, func() {})
		measure("standby", damage.Everything, megabytes+150)
		n.MakePrimary(ctx, uint64(i+2))
		measure("primary", damage.Everything, megabytes+150)
		measure("only our own databases", damage.OwnDatabases, 100)
	}
	n.ZeroPage(fileOf(t, ctx, n, "shop", table("t"))+".1", 7) // no other test has a second segment
	expect(t, ctx, n, damage.Applications)
}
