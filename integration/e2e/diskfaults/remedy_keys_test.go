package diskfaults

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/harness/audit"
	"kineshim/integration/harness/cluster"
	"kineshim/internal/health/healthcode"
)

// stopAsOnlyCopy stops both nodes, the primary last.
func (r *rig) stopAsOnlyCopy(primary string) {
	r.must(r.Stop(r.ctx, cluster.Other(primary)))
	r.solo(primary)
	r.must(r.Stop(r.ctx, primary))
}

// hasAllValues compares the keys and values, but not the revisions, which a restore may change.
func (r *rig) hasAllValues(client *clientv3.Client) {
	r.t.Helper()
	resp, err := client.Get(r.ctx, dataPrefix, clientv3.WithPrefix())
	r.must(err)
	if len(resp.Kvs) != len(r.model.keys) {
		r.t.Errorf("%d keys, want %d", len(resp.Kvs), len(r.model.keys))
	}
	for _, kv := range resp.Kvs {
		if entryOf(kv).Sum != r.model.keys[string(kv.Key)].Sum {
			r.t.Errorf("%s has a wrong value", kv.Key)
		}
	}
}

func TestRemedy_PassingFaultOfTheOnlyCopy(t *testing.T) {
	begin(t, false)
	r, a, b := remedyRig(t)
	file := r.settledFile(a, kubernetes, "kine")
	r.stopAsOnlyCopy(a)
	for _, restarts := range []bool{false, true} {
		r.flipByte(a, file)
		r.must(r.Start(r.ctx, a))
		s := r.untilStatus(a, a+" finds the damage", isDamaged)
		if first := cluster.Condition(s, healthcode.DataDamaged, r.Name(a)).Remedy[0]; !strings.Contains(first, "verify") {
			t.Errorf("the first remedy is %q", first)
		}
		if out := r.runVerify(a); !isDamaged(r.status(a)) {
			t.Fatalf("the finding was withdrawn while the fault lasts: %s", out)
		}
		r.flipByte(a, file)
		if restarts {
			r.must(r.Stop(r.ctx, a))
			r.must(r.Start(r.ctx, a))
		} else {
			r.runVerify(a)
		}
		r.serves(a)
		r.reports(a, cluster.Failing(healthcode.DataRepaired, r.Name(a)))
		r.must(r.Stop(r.ctx, a))
	}
	r.must(r.StartAll(r.ctx))
	r.endsHealthy()
	r.compare(a, b)
}

func TestRemedy_WitnessIsDown(t *testing.T) {
	begin(t, true)
	r, a, b := remedyRig(t)
	file := r.settledFile(a, kubernetes, "kine")
	r.must(r.Stop(r.ctx, cluster.Witness))
	r.solo(a)
	r.flipByte(a, file)
	r.findsDamage(a)
	r.advice(a, "bring the witness back: .* has a better copy")
	r.must(r.Start(r.ctx, cluster.Witness))
	r.serves(b)
	r.endsHealthy()
	r.compare(a, b)
}

// forceAsAdvised follows the advice to promote the standby b in place of a damaged primary, and then
// starts that one again.
func (r *rig) forceAsAdvised(b string) {
	a := cluster.Other(b)
	advice := r.advice(b, "stop kineshim on "+r.Name(a)+`, and on .* shimctl promote \S+ --force`)
	_, command, _ := strings.Cut(advice, "shimctl ")
	r.must(r.Stop(r.ctx, a))
	r.until("the witness has stopped hearing "+a+", and "+b+" is promoted", func() string {
		if out, err := r.shimctl(b, "promote "+r.Name(b), strings.Fields(command)...); err != nil {
			return out
		}
		return ""
	})
	r.must(r.Start(r.ctx, a))
}

func TestRemedy_StaleStandbyIsForced(t *testing.T) {
	begin(t, true)
	r, a, b := remedyRig(t)
	file := r.settledFile(a, kubernetes, "kine")
	r.must(r.Stop(r.ctx, b))
	r.solo(a)
	r.writeDoomed(a)
	r.must(r.Stop(r.ctx, a))
	r.flipByte(a, file)
	r.must(r.StartAll(r.ctx))
	r.forceAsAdvised(b)

	r.armed()
	if listed, _ := r.shimctl(a, "", "lost-writes", "list"); !strings.Contains(listed, "the changes could not be read") {
		t.Errorf("the lost writes in the damaged table aren't mentioned: %s", listed)
	}
	r.discardLostWrites(a)
	r.endsHealthy()
	r.hasAllValues(r.clients[a])
}

func TestRemedy_KeysOfBothCopiesAreRestored(t *testing.T) {
	begin(t, true)

	t.Run("serving", func(t *testing.T) {
		r, a, b := remedyRig(t)
		r.setUpBackup(a)
		r.damageBoth(a, r.settledFile(a, kubernetes, "kine"))

		r.must(r.follow(a, "backup restore", "replace all keys"))
		r.endsHealthy()
		r.hasAllValues(r.clients[b])
	})

	// A salvaged copy counts as damaged until its scrub has ended, so the standby may take over before
	// the restore. The next two cases each force one order.
	t.Run("stopped", func(t *testing.T) {
		r, a, b := remedyRig(t)
		restore := r.restartWithBothTablesDamaged(a)

		_, err := r.shimctl(a, "", "pause")
		r.must(err)
		r.must(r.follow(a, "serve --accept-loss", "accept loss"))
		_, err = r.shimctl(a, "replace all keys", restore...)
		r.must(err)
		_, err = r.shimctl(a, "", "resume")
		r.must(err)

		r.endsHealthy()
		r.hasAllValues(r.clients[b])
	})

	t.Run("stopped, and the standby takes over", func(t *testing.T) {
		r, a, b := remedyRig(t)
		restore := r.restartWithBothTablesDamaged(a)

		r.must(r.follow(a, "serve --accept-loss", "accept loss"))
		r.endsHealthy()
		if r.primary() == a {
			r.switchTo(b)
		}

		out, err := r.shimctl(a, "replace all keys", restore...)
		if err == nil || !strings.Contains(out, "restored on the primary, "+b) {
			t.Fatalf("restore on the standby: %v; want a refusal that names %s", err, b)
		}
		_, err = r.shimctl(b, "replace all keys", restore...)
		r.must(err)

		r.endsHealthy()
		r.hasAllValues(r.clients[a])
	})
}

// restartWithBothTablesDamaged returns the arguments of the advised restore, for a moment before any
// loss is accepted.
func (r *rig) restartWithBothTablesDamaged(primary string) (restore []string) {
	r.setUpBackup(primary)
	file := r.settledFile(primary, kubernetes, "kine")
	r.stopAsOnlyCopy(primary)
	for _, node := range cluster.DataNodes {
		r.flipByte(node, file)
	}

	r.must(r.StartAll(r.ctx))
	r.advice(primary, "both copies are damaged")
	r.until("the primary has a majority again", func() string {
		if out, err := r.shimctl(primary, "", "serve", "--accept-loss", "--dry-run"); err != nil {
			return out
		}
		return ""
	})

	moment := time.Now().UTC().Format(time.RFC3339)
	advised := r.advice(primary, "backup restore --no-undo --at TIME")
	return strings.Fields(strings.Replace(advised, "TIME", moment, 1))
}

func TestRemedy_CatalogOfBothCopiesNeedsANewCluster(t *testing.T) {
	begin(t, true)
	r, a, _ := remedyRig(t)
	destination, keyFile := r.setUpBackup(a)
	r.damageBoth(a, r.settledFile(a, kubernetes, "pg_description"))
	r.advice(a, "both copies are damaged, so use the backup: kineshim init --from")
	r.must(r.Abandon())

	b, err := binaries()
	r.must(err)
	ownPorts := map[string]string{} // on one machine, both servers can't use the restored port
	for node, port := range r.shopPorts {
		ownPorts[node] = fmt.Sprintf("applications: {listen: ['127.0.0.1:%d'], accept_plain_text: true}\n", port)
	}
	recovered, err := cluster.NewTemp(r.ctx, cluster.Options{
		Binaries: b, Network: cluster.Loopback(), Extra: ownPorts,
		InitFlags: []string{"--from", destination, "--recovery-key-file", keyFile},
	})
	r.must(err)
	defer recovered.Destroy()
	r.must(recovered.StartAll(r.ctx))
	r.must(recovered.WaitArmed(r.ctx))
	r.must(recovered.Verify(r.ctx))
	client, err := audit.Dial(recovered.ClientURL(cluster.A))
	r.must(err)
	defer client.Close()
	r.hasAllValues(client)
}

func TestRemedy_FindingOfAnOlderRelease(t *testing.T) {
	begin(t, true)
	r, a, b := remedyRig(t)
	r.stopAsOnlyCopy(a)
	// As 0.4.0 wrote it, but without the optional checksum.
	const marker = `{"pages": 0, "at": "2026-12-01T00:00:00Z", "scope": "applications", "what": "an old finding"}`
	for _, node := range cluster.DataNodes {
		r.must(os.WriteFile(filepath.Join(r.DataDir(node), "postgres", "damaged.json"), []byte(marker), 0o644))
	}
	r.must(r.StartAll(r.ctx))
	r.armed()
	if out := r.runVerify(a); !isDamaged(r.status(a)) || !isDamaged(r.status(b)) {
		t.Fatalf("a clean read has withdrawn it: %s", out)
	}
	r.must(r.follow(a, "serve --accept-loss", "accept loss"))
	r.endsHealthy()
	r.compare(a, b)
}
