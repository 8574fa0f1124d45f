package e2e

import (
	"context"
	"errors"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/harness/cluster"
)

// kubernetes does what k3s and an API server do, with a certificate and the manual's role; the
// standby forwards it. Without the role root, everything works except the compaction; with it, that
// works too.
func (g *guarded) kubernetes(ctx context.Context, t *testing.T, ca *authority, url func(string) string) {
	t.Helper()
	do := func(_ any, err error) {
		t.Helper()
		must(t, err)
	}
	root := g.root[cluster.A]
	do(root.UserAddWithOptions(ctx, "k3s", "", &clientv3.UserAddOptions{NoPassword: true}))
	do(root.RoleAdd(ctx, "kubernetes"))
	for key, end := range map[string]string{"/registry/": "/registry0", "compact_rev_key": "",
		"/bootstrap": "/bootstraq"} {
		do(root.RoleGrantPermission(ctx, "kubernetes", key, end, clientv3.PermissionType(clientv3.PermReadWrite)))
	}
	do(root.UserGrantRole(ctx, "k3s", "kubernetes"))

	c := etcdClient(t, ca.trusting(ca.issue(t, "k3s")), url(cluster.B))
	commit := func(txn clientv3.Txn, want bool) int64 {
		t.Helper()
		r, err := txn.Commit()
		must(t, err)
		if r.Succeeded != want {
			t.Fatalf("a transaction succeeded: %v, want %v", r.Succeeded, want)
		}
		return r.Header.Revision
	}
	const lock, event = "/bootstrap/0123456789ab", "/registry/events/default/x"
	if r, err := c.Get(ctx, "/bootstrap", clientv3.WithPrefix()); err != nil || len(r.Kvs) != 0 {
		t.Fatalf("list /bootstrap: %v, %v", r, err)
	}
	create := func() clientv3.Txn {
		return c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(lock), "=", 0)).Then(clientv3.OpPut(lock, ""))
	}
	locked := commit(create(), true)
	commit(create(), false)
	commit(c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(lock), "=", locked)).
		Then(clientv3.OpPut(lock, "certificates")).Else(clientv3.OpGet(lock)), true)

	do(c.Get(ctx, "/registry/health"))
	do(c.Status(ctx, url(cluster.B)))
	watching, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
	defer cancel()
	watch := c.Watch(watching, "/registry/events/", clientv3.WithPrefix(), clientv3.WithPrevKV(),
		clientv3.WithProgressNotify(), clientv3.WithRev(locked+1))
	lease, err := c.Grant(ctx, 3660)
	must(t, err)
	commit(c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(event), "=", 0)).
		Then(clientv3.OpPut(event, "x", clientv3.WithLease(lease.ID))), true)
	if w := <-watch; w.Err() != nil || len(w.Events) != 1 {
		t.Errorf("watch: %v, %v", w.Events, w.Err())
	}

	turn := c.Txn(ctx).If(clientv3.Compare(clientv3.Version("compact_rev_key"), "=", 0)).
		Then(clientv3.OpPut("compact_rev_key", "0")).Else(clientv3.OpGet("compact_rev_key"))
	revision := commit(turn, true)
	if _, err := c.Compact(ctx, revision); !errors.Is(err, rpctypes.ErrPermissionDenied) {
		t.Errorf("compact without the role root: %v", err)
	}
	do(root.UserGrantRole(ctx, "k3s", "root"))
	do(c.Compact(ctx, revision))
}
