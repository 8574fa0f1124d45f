package handover

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/testkit/testenv"
)

const (
	// churnKeys are written churnRounds times each, so that a compaction deletes several batches of
	// rows.
	churnPrefix            = "/churn/"
	churnKeys, churnRounds = 30, 100
)

// Each release of kine writes a table, which the native engine adopts and leaves in the middle of a
// compaction. That release gets it back, then kine's engine and the native one, then the newest
// kine, which finds the schema of the first.
func TestEveryReleaseOfKineHandsOverAndTakesBack(t *testing.T) {
	testenv.Long(t, "kine-releases")
	t.Parallel()
	for _, r := range releases {
		t.Run(r.version, func(t *testing.T) {
			t.Parallel()
			handOver(t, r)
		})
	}
}

func handOver(t *testing.T, r release) {
	p := newPlace(t)
	w := newWriter(t, seeded(t))
	k := p.startRelease(t, r)
	defer func() { k.stop() }()
	w.some(k, 150, 30)
	w.put(k, prefix+"leased", mustGrant(k, 3600))
	if r.compacts { // older ones respond differently to this transaction
		k.compactAs(0, 0)
	}
	w.some(k, 50, 30)
	refusedWhileItRuns(t, p)
	shown, revision := k.everything(prefix)
	same(t, k.kind, asKine(shown), asKine(w.objects))
	k.stop()

	n := p.start(nativeEngine)
	defer func() { n.stop() }()
	adopted, header := n.everything(prefix)
	same(t, "adopted", asKine(adopted), asKine(w.objects))
	if header < revision {
		t.Errorf("revision %d after %d", header, revision)
	}
	for key, o := range adopted {
		if o.version != w.objects[key].version || (o.lease != 0) != (key == prefix+"leased") {
			t.Errorf("%q is %+v, was %+v", key, o, w.objects[key])
		}
	}
	sameHistory(t, n.history(w.changes[0].mod, w.last()), w.since(w.changes[0].mod))
	w.some(n, 50, 30)
	churn(t, n)
	p.dieWhileCompacting(t, n)
	n.stop()

	k = p.startRelease(t, r)
	continuesAfterCompaction(t, p, w, k, r)
	k.stop()
	e := p.start(kineEngine) // an older kine than some of the releases
	shown, _ = e.everything(prefix)
	same(t, e.kind, asKine(shown), asKine(w.objects))
	w.some(e, 10, 30)
	e.stop()
	n = p.start(nativeEngine)
	shown, _ = n.everything("/")
	delete(shown, "/registry/health")
	same(t, "adopted again", asKine(shown), asKine(w.objects))
	churn(t, n)
	p.dieWhileCompacting(t, n)
	n.stop()
	newest := releases[len(releases)-1]
	k = p.startRelease(t, newest)
	continuesAfterCompaction(t, p, w, k, newest)
}

func mustGrant(r *running, ttl int64) clientv3.LeaseID {
	r.t.Helper()
	ctx, cancel := soon()
	defer cancel()
	lease, err := r.Grant(ctx, ttl)
	if err != nil {
		r.t.Fatalf("%s: %v", r.kind, err)
	}
	return lease.ID
}

// churn writes a few keys often.
func churn(t *testing.T, r *running) {
	t.Helper()
	var writing sync.WaitGroup
	for i := range churnKeys {
		writing.Go(func() {
			for n := range churnRounds {
				ctx, cancel := soon()
				_, err := r.Put(ctx, fmt.Sprintf("%s%d", churnPrefix, i), fmt.Sprint(n))
				cancel()
				if err != nil {
					t.Errorf("%s: %v", r.kind, err)
					return
				}
			}
		})
	}
	writing.Wait()
}

// dieWhileCompacting makes the engine compact everything, and terminates its sessions when some of
// the rows are deleted: another session locks one of them.
func (p *place) dieWhileCompacting(t *testing.T, n *running) {
	t.Helper()
	ctx, cancel := soon()
	defer cancel()
	held, err := pgx.Connect(ctx, p.pg.SuperDSN(p.database))
	if err != nil {
		t.Fatal(err)
	}
	defer held.Close(context.Background())
	tx, err := held.Begin(ctx)
	if err != nil {
		t.Fatal(err)
	}
	const rows = "SELECT count(*) FROM kine WHERE name LIKE '" + churnPrefix + "%'"
	before := ask[int64](p, rows)
	if _, err := tx.Exec(ctx, "SELECT FROM kine WHERE id = (SELECT id FROM kine WHERE name LIKE '"+churnPrefix+
		"%' ORDER BY id OFFSET $1 LIMIT 1) FOR UPDATE", before/2); err != nil {
		t.Fatal(err)
	}
	_, revision := n.everything(prefix)
	// A plain compaction would delay the deletion. A physical one can't return while the row is locked.
	ended := make(chan error, 1)
	go func() {
		_, err := n.Compact(ctx, revision, clientv3.WithCompactPhysical())
		ended <- err
	}()
	testenv.Until(t, "a part of the rows is deleted", func() bool {
		if len(ended) > 0 {
			t.Fatalf("the compaction to %d ended early: %v", revision, <-ended)
		}
		return ask[int64](p, rows) < before
	})
	p.endSessions()
	if err := tx.Rollback(ctx); err != nil {
		t.Fatal(err)
	}
	if left := ask[int64](p, rows); left < churnKeys+before/4 {
		t.Fatalf("%d rows of %d are left: the deletion was not interrupted", left, before)
	}
}

// continuesAfterCompaction writes with a kine, deletes the keys whose old rows may still exist, and
// makes it compact. None may reappear.
func continuesAfterCompaction(t *testing.T, p *place, w *writer, k *running, r release) {
	t.Helper()
	shown, _ := k.everything(prefix)
	same(t, k.kind, asKine(shown), asKine(w.objects))
	churned, _ := k.everything(churnPrefix)
	if len(churned) != churnKeys {
		t.Fatalf("%s shows %d keys of %d", k.kind, len(churned), churnKeys)
	}
	for key, o := range churned {
		if o.value != fmt.Sprint(churnRounds-1) {
			t.Errorf("%s: %q is %+v", k.kind, key, o)
		}
		k.do(o.mod, clientv3.OpDelete(key))
	}
	w.some(k, 50, 30)
	if r.compacts {
		ctx, cancel := soon()
		defer cancel()
		if _, err := k.Compact(ctx, w.last()); err != nil {
			t.Fatalf("%s: compact: %v", k.kind, err)
		}
		if got := ask[int64](p, "SELECT prev_revision FROM kine WHERE name = 'compact_rev_key'"); got != w.last() {
			t.Fatalf("%s has compacted to %d, not %d", k.kind, got, w.last())
		}
	}
	shown, _ = k.everything("/")
	delete(shown, "/registry/health")
	same(t, k.kind+" after its compaction", asKine(shown), asKine(w.objects))
}
