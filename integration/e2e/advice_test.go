package e2e

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"kineshim/failover/decide"
	"kineshim/integration/harness/cluster"
	"kineshim/testkit/testenv"
)

func TestAdvice_TellsARestartFromAHang(t *testing.T) {
	testenv.Long(t, "cluster-test")
	r, ctx := ownCluster(t, func(*cluster.Options) {})
	drastic := regexp.MustCompile(`.{0,200}(its disk|the disks|dmesg|MTU|(node|witness) replace)`)
	shown := func() (all string) {
		for _, node := range cluster.Nodes {
			all += page(nil, r.HTTPURL(node)+"/status/view.json") + "\n"
		}
		for _, node := range cluster.DataNodes {
			out, _ := r.shimctlCommand(ctx, node, "status", "--wide").CombinedOutput() // it fails unless armed
			all += string(out)
		}
		return all
	}
	calmUntil := func(done func() bool) {
		t.Helper()
		for ; !done(); time.Sleep(100 * time.Millisecond) {
			must(t, ctx.Err())
			if found := drastic.FindString(shown()); found != "" {
				t.Fatalf("during a restart: %s", found)
			}
		}
	}
	primary := r.primary(t)
	for _, node := range []string{cluster.Other(primary), cluster.Witness, primary} {
		must(t, r.Stop(ctx, node))
		stopped := time.Now()
		calmUntil(func() bool { return time.Since(stopped) > decide.DiagnoseAfter+5*time.Second })
		if text := shown(); node != cluster.Witness && !strings.Contains(text, node+" was shut down") {
			t.Errorf("%s has announced its stop, but:\n%s", node, text)
		}
		must(t, r.Start(ctx, node))
		rearmed := make(chan error, 1)
		go func() { rearmed <- r.WaitArmed(ctx) }()
		calmUntil(func() bool { return len(rearmed) > 0 })
		must(t, <-rearmed)
	}

	standby := cluster.Other(r.primary(t))
	must(t, r.FreezeProcess(standby, "walreceiver"))
	for frozen := time.Now(); !strings.Contains(shown(), "its disk is hung"); time.Sleep(time.Second) {
		if time.Since(frozen) > 2*decide.DiagnoseAfter {
			t.Fatalf("no diagnosis of a standby that stores nothing:\n%s", shown())
		}
	}
	must(t, r.ThawNode(standby))
}
