package diskfaults

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/harness/cluster"
	"kineshim/proto"
	"kineshim/testkit/wait"
)

// These tests have no good copy in reach.

// staysFor is how long a test watches for something that must not happen. It covers several rounds
// of a node's checks.
const staysFor = 6 * time.Second

// stays fails the test if check returns anything within staysFor.
func (r *rig) stays(check func() string) {
	r.t.Helper()
	for end := time.Now().Add(staysFor); time.Now().Before(end); wait.For(r.ctx, 200*time.Millisecond) {
		if why := check(); why != "" {
			r.t.Fatal(why)
		}
	}
}

// settledPage writes all pages on both nodes, and returns a function that damages one of the target's
// on a node, and returns the file's path in the data directory.
func (r *rig) settledPage(primary string, t target) func(node string, k kind, length int64) string {
	r.compact(primary)
	r.sql(primary, kubernetes, "VACUUM (FREEZE) kine, kineshim_lease")
	located := r.locate(primary, t)
	r.checkpoint(primary, cluster.Other(primary))
	return func(node string, k kind, length int64) string {
		for file, live := range located {
			if live != nil { // not an index
				p := plan{kind: k, length: length}
				what, _, _, err := inject(newRand(0, 0), filepath.Join(r.DataDir(node), file), p, live[:1], nil)
				r.must(err)
				r.logf("%s: %s %s", node, file, what)
				return file
			}
		}
		r.t.Fatalf("%s has no rows", t)
		return ""
	}
}

func isDamaged(s *proto.StatusResponse) bool { return cluster.Self(s).GetDataDamaged() }

func TestOnlyCopy_WrongKeysAreServedOnlyAfterAcceptLoss(t *testing.T) {
	begin(t, true)
	r, a, b := spentRig(t)
	damagePage := r.settledPage(a, heap)
	r.must(r.Stop(r.ctx, b))
	r.solo(a)
	last := r.put(a, "solo", "only on the primary")
	// Replay must not repair the page. If the new row is on it, setting its hint bits logs the whole page.
	r.sql(a, kubernetes, "VACUUM (FREEZE) kine", "CHECKPOINT")
	epoch := r.status(a).GetEpoch()
	r.must(r.Stop(r.ctx, a))
	file := damagePage(a, zeroed, pageBytes)
	// Replay may write to the table, but a clone would replace its file, and a promotion begin an epoch.
	table := func(node string) os.FileInfo {
		info, err := os.Stat(filepath.Join(r.DataDir(node), file))
		r.must(err)
		return info
	}
	before := map[string]os.FileInfo{a: table(a), b: table(b)}

	r.must(r.Start(r.ctx, a))
	stopAsking := r.keepAsking()
	r.untilStatus(a, a+" finds the damage", isDamaged)
	r.names(a, "backup", "--accept-loss")
	r.must(r.Start(r.ctx, b))
	r.status(b)
	r.stays(func() string {
		if p := r.Primary(r.ctx); p != "" {
			return p + " serves, although neither copy has all keys"
		}
		return ""
	})
	stopAsking()
	for node, info := range before {
		s := r.status(node)
		if !os.SameFile(table(node), info) || s.GetEpoch() != epoch || cluster.Self(s).GetRole() != "standby" {
			t.Errorf("%s was cloned or promoted: %v", node, s)
		}
	}
	// b may have replayed the last write, so only its rows can be compared.
	rows := fmt.Sprintf("SELECT count(*) FROM kine WHERE name LIKE '%s%%' AND name <> '%ssolo'", dataPrefix, dataPrefix)
	if n := r.numbers(b, kubernetes, rows)[0]; int(n) < len(r.model.keys)-1 {
		t.Errorf("%s has %d rows left for %d keys", b, n, len(r.model.keys)-1)
	}

	control, err := r.Control(a)
	r.must(err)
	accepted, err := control.AcceptLoss(r.ctx, &proto.AcceptLossRequest{Operator: "test"})
	if err != nil || !accepted.GetDone() {
		t.Fatalf("AcceptLoss: %v, %v", accepted, err)
	}
	r.armed()
	r.verifyAndArm()
	var lists [2][]entry
	for i, node := range []string{a, b} {
		resp, err := r.clients[node].Get(r.ctx, dataPrefix, clientv3.WithPrefix())
		r.must(err)
		if resp.Header.Revision < last+1_000_000 {
			t.Errorf("%s is at revision %d: it has not jumped from %d", node, resp.Header.Revision, last)
		}
		for _, kv := range resp.Kvs {
			if lists[i] = append(lists[i], entryOf(kv)); entryOf(kv).Sum != r.model.keys[string(kv.Key)].Sum {
				t.Errorf("%s lists %s with a value that it didn't have", node, kv.Key)
			}
		}
	}
	r.must(same("the standby's list", lists[1], lists[0]))
	// A page holds fewer than 50 of these rows.
	if lost := len(r.model.keys) - len(lists[0]); lost < 1 || lost > 50 {
		t.Errorf("%d keys were lost with one page", lost)
	}
}

func TestOnlyCopy_ServesDespiteDamagedApplication(t *testing.T) {
	begin(t, true)
	r := armedRig(t)
	a := r.primary()
	b := cluster.Other(a)
	damagePage := r.settledPage(a, shopTable)
	r.must(r.Stop(r.ctx, b))
	r.solo(a)
	r.must(r.Stop(r.ctx, a))
	c := r.newTrial(a)
	c.file = damagePage(a, flipped, 16)
	r.must(r.Start(r.ctx, a))
	r.serves(a)
	results, err := r.verifyVia(a)
	if v := results[a]; err != nil || v.GetIntegrity().GetDamageScope() != "applications" {
		t.Fatalf("verify: %v, %v; want damage in applications only", v, err)
	}
	r.put(a, "damaged", "known")

	r.must(r.Stop(r.ctx, a))
	r.must(r.Start(r.ctx, a))
	r.serves(a)
	r.put(a, "damaged", "after a restart")
	r.compare(a)

	r.must(r.Start(r.ctx, b))
	c.unprompted = true // a request to verify would postpone the clone, and replay may overwrite the page
	c.settle()
	c.compareAll()
}

// forgetFreeSpace makes a solo primary add rows at the end of kine's table. A write to a damaged page
// would stop its engine.
func (r *rig) forgetFreeSpace(primary string) {
	file := r.sql(primary, kubernetes, "SELECT pg_relation_filepath('kine')")[0]
	r.must(r.Stop(r.ctx, primary))
	r.must(os.Remove(filepath.Join(r.pgdata(primary), file+"_fsm")))
	r.must(r.Start(r.ctx, primary))
	r.serves(primary)
}

func TestStandbyWithoutData_ClonesDamagedPrimaryOnce(t *testing.T) {
	begin(t, true)
	r, a, b := spentRig(t)
	damagePage := r.settledPage(a, heap)
	r.must(r.Stop(r.ctx, b))
	r.solo(a)
	r.must(os.RemoveAll(r.pgdata(b)))
	r.forgetFreeSpace(a)
	damagePage(a, flipped, 16)
	r.must(r.Start(r.ctx, b))
	r.untilStatus(b, b+" finds the damage in its clone", isDamaged)
	cloned, err := os.Stat(r.pgdata(b))
	r.must(err)
	r.stays(func() string {
		if now, err := os.Stat(r.pgdata(b)); err != nil || !os.SameFile(now, cloned) {
			return b + " was cloned again"
		}
		return ""
	})
	r.retry("write", func(ctx context.Context) error {
		_, err := r.clients[a].Put(ctx, "/registry/later", "on two disks")
		return err
	})
	r.awaitReplay(a, b)
	r.names(a, "backup")
}
