package replica

import (
	"syscall"
	"testing"

	"kineshim/kineshim/engine"
	"kineshim/testkit/pgtest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// PostgreSQL crashes just after a compaction. Rows that are in its table again, and no longer in
// the replica, would never be deleted. When their key is deleted and compacted later, they would be
// all that is left of it, and the next load would bring the key back.
func TestDeletedKeyStaysDeletedAfterACrash(t *testing.T) {
	pg := pgtest.New(t)
	if err := pg.CreateDatabase("lost"); err != nil {
		t.Fatal(err)
	}
	n := newReplicaNode(t, pg, "lost")
	n.serve()
	put := func(key string) int64 {
		t.Helper()
		r, err := n.engine.Put(t.Context(), new(engine.Call), &pb.PutRequest{Key: []byte(key), Value: []byte("secret")})
		if err != nil {
			t.Fatal(err)
		}
		return r.Header.Revision
	}
	compact := func(revision int64) {
		t.Helper()
		if _, err := n.engine.Compact(t.Context(), new(engine.Call),
			&pb.CompactionRequest{Revision: revision, Physical: true}); err != nil {
			t.Fatal(err)
		}
	}
	put("key")
	revision := put("key")
	var walWriter int
	if err := pg.Admin(t, "postgres").QueryRow(t.Context(),
		"SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'").Scan(&walWriter); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(walWriter, syscall.SIGSTOP); err != nil { // it would write asynchronous commits
		t.Fatal(err)
	}
	compact(revision)
	pg.Kill()
	n.stop()
	if err := pg.Resume(); err != nil {
		t.Fatal(err)
	}
	before := n.keys()
	n.serve()
	if n.keys() != before {
		t.Fatal("the replica was reloaded")
	}
	if _, err := n.engine.DeleteRange(t.Context(), new(engine.Call),
		&pb.DeleteRangeRequest{Key: []byte("key")}); err != nil {
		t.Fatal(err)
	}
	compact(put("other"))
	n.stop()
	later := newReplicaNode(t, pg, "lost") // another process
	later.serve()
	r, err := later.engine.Range(t.Context(), &pb.RangeRequest{Key: []byte("key")})
	if err != nil || len(r.Kvs) > 0 {
		t.Errorf("the deleted key is back: %v, %v", r, err)
	}
}
