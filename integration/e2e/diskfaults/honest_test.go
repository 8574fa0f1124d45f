package diskfaults

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/health/healthcode"
	"kineshim/postgres"
	"kineshim/proto"
)

// A trigger stands for a saturated disk. Unlike one, it can delay the probe alone.
func TestSurvivor_IsRestartedOnlyIfNoWriteCompletes(t *testing.T) {
	const longerThanHung = 22 * time.Second

	begin(t, true)
	r, a, b := spentRig(t)
	r.cutPower(b)
	r.solo(a)

	logSize := len(r.readLog(a))
	restarted := func() bool { return r.fired(a, "restart-hung", logSize) }
	delayProbe := func(seconds int) {
		r.sql(a, postgres.Database, fmt.Sprintf(`CREATE OR REPLACE FUNCTION public.delay() RETURNS trigger
			LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(%d); RETURN NULL; END'`, seconds))
	}

	delayProbe(3)
	r.sql(a, postgres.Database, "CREATE TRIGGER delay AFTER UPDATE ON kineshim.probe EXECUTE FUNCTION public.delay()")
	time.Sleep(longerThanHung)
	if restarted() {
		t.Fatal("PostgreSQL was restarted, although its probes complete in 3 s")
	}

	delayProbe(600)
	for began := time.Now(); time.Since(began) < longerThanHung; time.Sleep(time.Second) {
		r.put(a, "busy", time.Now().String())
	}
	if restarted() {
		t.Fatal("PostgreSQL was restarted, although clients' writes complete")
	}

	r.untilStatus(a, "PostgreSQL is restarted as hung", func(*proto.StatusResponse) bool { return restarted() })
}

func TestPowerCut_CommitInFlightIsNotCalledLost(t *testing.T) {
	begin(t, true)
	r, a, b := spentRig(t)
	dsn := r.superuserDSN(a, shop) + " synchronous_commit=on"

	var application sync.WaitGroup
	defer application.Wait()
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()

	// Without a majority the primary can't go solo, so the commit keeps waiting.
	r.must(r.FreezeKineshim(cluster.Witness))
	r.must(r.FreezeKineshim(b))
	r.must(r.Signal(a, "walsender", syscall.SIGSTOP))
	application.Go(func() {
		if _, err := execute(ctx, dsn, "CREATE TABLE in_flight ()"); err == nil {
			t.Error("the commit was acknowledged")
		}
	})
	r.untilTrue(a, shop, "SELECT count(*) > 0 FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query ~ 'in_flight'")
	r.cutPower(a, b)

	r.must(r.ThawNode(cluster.Witness))
	r.must(r.Start(r.ctx, b))
	r.serves(b)
	r.must(r.Start(r.ctx, a))
	r.armed()
	r.reports(b, cluster.Failing(healthcode.WritesLost, r.Name(a)))

	for node, command := range map[string][]string{b: {"status"}, a: {"lost-writes", "list"}} {
		out, err := r.shimctl(node, "", command...)
		text := strings.Join(strings.Fields(out), " ")
		if !strings.Contains(text, "normal after a power cut") || strings.Contains(text, "WERE LOST") {
			t.Errorf("shimctl %v on %s: %v\n%s", command, node, err, out)
		}
	}
}
