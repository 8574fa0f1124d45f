package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
	"kineshim/status/checks"
)

// restartRows are those in which a server returns from a power cut with less than it had.
var restartRows = []Row{
	{"82", "A's WAL is cut short in a power cut; both return", "A yields to B; no write lost", "B", func(t *Trial) {
		t.crashWithDamagedWAL(t.A, func() { t.Run(time.Second) })
		t.Heal("kill-node", t.A, t.B)
		t.Serves(t.B)
		t.armedWith(t.B)
	}},
	{"83", "B's WAL is cut short in a power cut; B returns first", "B waits for A; no write lost", "A", func(t *Trial) {
		t.crashWithDamagedWAL(t.B, func() { t.Run(time.Second) })
		t.Heal("kill-node", t.B)
		t.isDown(t.B, "is waiting for "+t.A)
		t.Heal("kill-node", t.A)
		t.Serves(t.A)
	}},
	{"84", "A's WAL is cut short in a power cut; B returns after A has stopped waiting",
		"no revision reused; B saves the writes, warns, and the operator recovers them", "A", recoversLostWrites},
	{"85", "pages of A's table are damaged; both return from a power cut",
		"A finds it before it is promoted; B takes over, and A is cloned", "B", func(t *Trial) {
			t.crashWithDamagedPage()
			t.Heal("kill-node", t.A, t.B)
			t.Serves(t.B)
			t.armedWith(t.B)
			t.reports(t.A, cluster.Failing(healthcode.DataRepaired, t.A))
			if t.state(t.A).GetIntegrity().GetRepairedUnixMilli() == 0 {
				t.Failf("A has withdrawn its finding, and was not cloned")
			}
		}},
	{"86", "the same, but B returns only after A has found the damage and died",
		"A starts no epoch; B takes over without an operator", "B", func(t *Trial) {
			epoch := t.Epoch(t.A)
			t.crashWithDamagedPage()
			t.Heal("kill-node", t.A)
			t.untilStatus(t.A, "A finds the damage", armWithin, func(s *proto.StatusResponse) string {
				return lacks(cluster.Self(s).GetIntegrity().GetDamageScope(), []string{"keys"})
			})
			t.isDown(t.A, "damaged")
			t.sameEpoch(epoch)
			if role := t.state(t.A).GetRole(); role == "primary" {
				t.Failf("A's PostgreSQL was promoted with a damaged table")
			}
			t.Fault("kill-node", t.A)
			t.Heal("kill-node", t.B)
			t.Serves(t.B)
		}},
}

// crashWithDamagedWAL calls write, kills both data nodes, and changes one byte of the node's WAL
// before all that was written meanwhile.
func (t *Trial) crashWithDamagedWAL(node string, write func()) {
	t.query(t.A, "CHECKPOINT")
	var file string
	var offset int64
	at := t.query(t.A, "SELECT file_name || ' ' || file_offset "+
		"FROM pg_walfile_name_offset(pg_current_wal_insert_lsn() + 30)")
	_, err := fmt.Sscan(at, &file, &offset)
	t.Must(err)
	write()
	t.Fault("kill-node", t.A, t.B)
	t.Do("one byte of the WAL of "+node+" changes", func() error {
		return flipByte(filepath.Join(t.pgdata(node), "pg_wal", file), offset)
	})
}

// crashWithDamagedPage kills both data nodes, and changes one byte in each page of A's table that has
// rows. Replay restores the few that the load has written since the checkpoint.
func (t *Trial) crashWithDamagedPage() {
	t.untilTrue("the load has filled some pages", serveWithin,
		func() bool { return t.number(t.A, "SELECT pg_relation_size('kine')") > 8<<13 })
	t.query(t.A, "VACUUM (FREEZE) kine") // or a later hint bit would put the whole page into the WAL
	pages := t.query(t.A, "SELECT string_agg(DISTINCT (ctid::text::point)[0]::text, ' ') FROM kine")
	t.query(t.A, "CHECKPOINT")
	file := t.query(t.A, "SELECT pg_relation_filepath('kine')")
	t.Fault("kill-node", t.A, t.B)
	t.Do("bytes of A's table change", func() (err error) {
		for text := range strings.FieldsSeq(pages) {
			page, _ := strconv.ParseInt(text, 10, 64) // PostgreSQL has formatted it
			err = errors.Join(err, flipByte(filepath.Join(t.pgdata(t.A), file), page<<13+5000))
		}
		return err
	})
}

func flipByte(path string, offset int64) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	b := make([]byte, 1)
	if _, err := f.ReadAt(b, offset); err != nil {
		return err
	}
	_, err = f.WriteAt([]byte{^b[0]}, offset)
	return err
}

func recoversLostWrites(t *Trial) {
	const prefix = "/lost/"
	client := t.Clients[t.A]
	var revision int64
	do := func(op clientv3.Op) {
		r, err := client.Txn(t.ctx).Then(op).Commit()
		t.Must(err)
		revision = r.Header.Revision
	}
	for _, key := range []string{"updated", "deleted", "conflict"} {
		do(clientv3.OpPut(prefix+key, "old"))
	}
	t.lossy = true
	t.crashWithDamagedWAL(t.A, func() {
		for _, key := range []string{"created", "updated", "conflict"} {
			do(clientv3.OpPut(prefix+key, "lost"))
		}
		do(clientv3.OpDelete(prefix + "deleted"))
	})
	t.Heal("kill-node", t.A)
	t.isDown(t.A, "is waiting for "+t.B)
	t.Serves(t.A)
	lastLost := revision
	if do(clientv3.OpPut(prefix+"conflict", "new")); revision < lastLost+1_000_000 {
		t.Failf("A continues at revision %d, but clients have seen %d", revision, lastLost)
	}
	holds := func(want string) {
		r, err := client.Get(t.ctx, prefix, clientv3.WithPrefix())
		t.Must(err)
		if got := pairs(r.Kvs, prefix); got != want {
			t.Fatalf("the cluster has %q, want %q", got, want)
		}
	}
	holds("conflict=new deleted=old updated=old")

	t.Heal("kill-node", t.B)
	t.Armed()
	t.restart(t.B) // the warning persists
	t.Armed()
	t.Must(t.shimctl(t.A, "", []string{"status"}, "WRITES WERE LOST: "+t.B))
	if t.metric(t.B, "kineshim_lost_writes") != 1 {
		t.Failf("the metrics of B don't show the lost writes")
	}
	t.refused(t.A, "", "lost-writes", "list")
	t.Must(t.shimctl(t.B, "", []string{"lost-writes", "list"}, "missing", prefix+"created", "conflict", prefix+"deleted"))
	t.refused(t.B, "", "lost-writes", "recover", prefix+"created", prefix+"updated", prefix+"deleted", prefix+"conflict")
	holds("conflict=new created=lost updated=lost")
	t.Must(t.shimctl(t.B, "", []string{"lost-writes", "recover", "--overwrite", prefix + "conflict"}))
	holds("conflict=lost created=lost updated=lost")
	t.refused(t.B, "yes", "lost-writes", "discard")
	t.Must(t.shimctl(t.B, "discard", []string{"lost-writes", "discard"}))
	t.untilTrue("the warning clears", serveWithin, func() bool {
		return len(checks.Report(t.status(t.A)).Warnings()) == 0
	})
}

func pairs(kvs []*pb.KeyValue, prefix string) string {
	var all []string
	for _, kv := range kvs {
		all = append(all, strings.TrimPrefix(string(kv.Key), prefix)+"="+string(kv.Value))
	}
	return strings.Join(all, " ")
}
