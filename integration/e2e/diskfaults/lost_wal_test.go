package diskfaults

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
)

// A primary may lose writes with its WAL. These tests are about what must hold even then.

const lostPrefix, lostKeys = "/registry/lost/", 20

// lostWALRig is a spentRig whose buffers are so large that PostgreSQL evicts no changed page. On the
// disk, such a page would be newer than the remaining WAL, and the primary's data inconsistent.
func lostWALRig(t *testing.T) (r *rig, primary, standby string) {
	clusters := &pool{sharedBuffers: largeBuffers}
	return clusters.newRig(t, clusterDir(t)).spend()
}

// settle leaves no scrub or checkpoint that could write the doomed keys' pages to disk.
func (r *rig) settle(primary string) {
	r.until("no scrub is left to evict the doomed pages", r.verify)
	r.checkpoint(primary, cluster.Other(primary))
}

// writeDoomed writes keys outside the model, after settle. It returns the last revision, and a function
// that damages the primary's WAL before the first of them.
func (r *rig) writeDoomed(primary string) (last int64, damageWAL func()) {
	file, offset := r.walPosition(primary)
	rng := newRand(0, 0)
	for i := range lostKeys {
		resp, err := r.clients[primary].Put(r.ctx, fmt.Sprint(lostPrefix, i), randomValue(rng, 900))
		r.must(err)
		last = resp.Header.Revision
	}
	return last, func() {
		r.must(overwrite(filepath.Join(r.DataDir(primary), file), offset, []byte(randomValue(rng, 64))))
	}
}

// doomedKeys returns how many of those keys a node lists.
func (r *rig) doomedKeys(node string) (n int) {
	r.retry("list through "+node, func(ctx context.Context) error {
		resp, err := r.clients[node].Get(ctx, lostPrefix, clientv3.WithPrefix())
		if err == nil {
			n = len(resp.Kvs)
		}
		return err
	})
	return n
}

func (r *rig) solo(primary string) {
	r.t.Helper()
	r.untilStatus(primary, primary+" serves solo", func(s *proto.StatusResponse) bool {
		return s.GetMode() == "solo" && cluster.Self(s).GetGateOpen()
	})
}

func hasLostWrites(s *proto.StatusResponse) bool { return cluster.Self(s).GetLostWrites() != "" }

// The standby's last observation of its PostgreSQL is older than the writes that the primary loses.
func TestRestartedPrimary_WaitsForHungStandby(t *testing.T) {
	begin(t, true)
	r, a, b := lostWALRig(t)
	r.settle(a)
	r.armed()
	r.must(r.FreezePostgres(b))
	r.must(r.Signal(b, "walreceiver", syscall.SIGCONT))
	_, damageWAL := r.writeDoomed(a)
	r.cutPower(a)
	damageWAL()
	r.must(r.Start(r.ctx, a))
	r.untilStatus(a, a+" waits or serves", func(s *proto.StatusResponse) bool {
		self := cluster.Self(s)
		// No code distinguishes this wait from the other steps of a start.
		return self.GetGateOpen() || strings.Contains(self.GetGateReason(), "is waiting for "+b)
	})

	r.must(r.ThawNode(b))
	r.armed()
	if n := r.doomedKeys(a); n != lostKeys {
		t.Errorf("%d of the %d last keys have survived", n, lostKeys)
	}
	r.compare(a, b)
}

func TestStandby_DropsReplicaWithLostWrites(t *testing.T) {
	begin(t, true)
	r, a, b := lostWALRig(t)
	r.settle(a)
	r.armed()
	_, damageWAL := r.writeDoomed(a)
	if n := r.doomedKeys(b); n != lostKeys {
		t.Fatalf("the replica has %d of %d keys", n, lostKeys)
	}
	r.must(r.FreezeNode(b))
	r.solo(a)
	r.cutPower(a)
	damageWAL()
	r.must(r.Start(r.ctx, a))
	r.serves(a)
	r.model.history = nil // a jump of the revisions compacts it
	for i := range lostKeys + 10 {
		r.put(a, fmt.Sprint("new/", i), "new")
	}

	r.must(r.ThawNode(b))
	saved := cluster.Self(r.untilStatus(b, b+" has saved the lost writes", hasLostWrites)).GetLostWrites()
	if !strings.HasPrefix(saved, fmt.Sprint(lostKeys, " committed changes")) {
		t.Errorf("%d keys were lost, but %s", lostKeys, saved)
	}
	for _, primary := range []string{a, b} {
		if primary == b {
			r.must(r.Switchover(r.ctx, b))
		}
		r.armed()
		r.compare(a, b)
		if atA, atB := r.doomedKeys(a), r.doomedKeys(b); atA+atB != 0 {
			t.Fatalf("with the primary %s, %s lists %d lost keys, and %s lists %d", primary, a, atA, b, atB)
		}
	}
}

func TestSoloPrimary_ReusesNoRevisionOfReachableStandby(t *testing.T) {
	begin(t, true)
	r, a, b := lostWALRig(t)
	r.must(r.KillNode(cluster.Witness))
	r.solo(a)
	r.settle(a)
	last, damageWAL := r.writeDoomed(a)
	r.awaitReplay(a, b)
	damageWAL()
	r.must(r.KillPostgres(a))
	var next int64
	r.retry("write after the crash", func(ctx context.Context) error {
		resp, err := r.clients[a].Put(ctx, "/registry/after", "crash")
		if err == nil {
			next = resp.Header.Revision
		}
		return err
	})
	if next <= last {
		t.Errorf("the next write has revision %d, but clients have seen %d", next, last)
	}
	r.must(r.Start(r.ctx, cluster.Witness))
	r.armed()
	if r.doomedKeys(a) != lostKeys {
		r.untilStatus(b, b+" has saved the lost writes", hasLostWrites)
		r.model.history = nil // a jump of the revisions compacts it
	}
	r.compare(a, b)
}

// Pages that are newer than the remaining WAL make the primary's data inconsistent.
func TestSoloPrimary_WithPagesBeyondItsWALSparesTheStandby(t *testing.T) {
	begin(t, true)
	t.Run("undisturbed", func(t *testing.T) { sparesStandby(t, false) })
	t.Run("with a power cut", func(t *testing.T) { sparesStandby(t, true) })
}

// writePageAhead changes a table's first page, and writes only that page to the disk, as an
// eviction would. It returns the table's file.
func (r *rig) writePageAhead(primary, table string) (file string) {
	// A scrub recognizes the page only until the primary's new WAL has passed it.
	const leadBytes = 2 << 20
	r.sql(primary, kubernetes, fmt.Sprintf("SELECT pg_logical_emit_message(false, 'test', repeat('x', %d))", leadBytes),
		"INSERT INTO "+table+" DEFAULT VALUES")

	buffer := "get_raw_page('" + table + "', 0)"
	page, err := hex.DecodeString(r.sql(primary, kubernetes, "SELECT encode("+buffer+", 'hex')")[0])
	r.must(err)

	const checksumOffset = 8
	checksum := r.numbers(primary, kubernetes, "SELECT page_checksum("+buffer+", 0)")[0]
	binary.NativeEndian.PutUint16(page[checksumOffset:], uint16(checksum))

	file = r.sql(primary, kubernetes, "SELECT pg_relation_filepath('"+table+"')")[0]
	r.must(overwrite(filepath.Join(r.pgdata(primary), file), 0, page))
	return file
}

// The standby is only at risk if the primary serves without knowing of its damage. So the page
// belongs to a table that only a scrub reads.
func sparesStandby(t *testing.T, powerCut bool) {
	r, a, b := lostWALRig(t)
	r.sql(a, kubernetes, "CREATE EXTENSION IF NOT EXISTS pageinspect", "CREATE TABLE IF NOT EXISTS unread AS SELECT 1")
	r.must(r.KillNode(cluster.Witness))
	r.solo(a)
	r.settle(a)

	_, damageWAL := r.writeDoomed(a)
	file := r.writePageAhead(a, "unread")
	r.awaitReplay(a, b)
	damageWAL()
	r.must(r.KillPostgres(a))

	// The standby saves its lost writes just before it asks for permission to rewind.
	r.reports(b, cluster.Failing(healthcode.WritesLost, r.Name(b)))
	if powerCut {
		r.cutPower(a, b)
		if r.NoDamageFound() != nil {
			t.Fatal("the power cut came after the verdict, so it tests nothing")
		}
	}
	r.must(r.StartAll(r.ctx))

	found := cluster.Self(r.untilStatus(a, a+" finds the damage", isDamaged)).GetIntegrity().GetDamage()
	r.logf("%s has found: %s", a, found)
	if !strings.Contains(found, file) {
		t.Errorf("the finding is not about %s", file)
	}

	r.forceAsAdvised(b)
	r.armed()
	r.until("both copies are intact", r.verify)
	r.hasAllValues(r.clients[a])
	if n := r.doomedKeys(a); n != lostKeys {
		t.Errorf("%d of the %d last keys have survived", n, lostKeys)
	}
}
