package diskfaults

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/harness/cluster"
	"kineshim/testkit/wait"
)

// askEvery is the pause between two rounds of a client's questions.
const askEvery = 700 * time.Millisecond

// errWrong marks an answer that differs from the model. Other errors are failed requests, which
// damage may cause.
var errWrong = errors.New("WRONG ANSWER")

func wrong(format string, args ...any) error {
	return fmt.Errorf("%w: %s", errWrong, fmt.Sprintf(format, args...))
}

// same returns errWrong with the first difference.
func same[T comparable](what string, got, want []T) error {
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			return wrong("%s: item %d is %+v, want %+v", what, i, got[i], want[i])
		}
	}
	if len(got) != len(want) {
		return wrong("%s: %d items, want %d", what, len(got), len(want))
	}
	return nil
}

// question asks a node about the data, and compares the answer with the model.
type question func(r *rig, ctx context.Context, c *clientv3.Client) error

var questions = []question{(*rig).askKeys, (*rig).askHistory, (*rig).askLeases, (*rig).askUsers}

func (r *rig) askKeys(ctx context.Context, c *clientv3.Client) error {
	resp, err := c.Get(ctx, dataPrefix, clientv3.WithPrefix())
	if err != nil {
		return err
	}
	var got []entry
	for _, kv := range resp.Kvs {
		got = append(got, entryOf(kv))
	}
	return same("list", got, r.model.sorted())
}

// askHistory watches from the last compaction. A watch that stalls is a failed request.
func (r *rig) askHistory(ctx context.Context, c *clientv3.Client) error {
	want := r.model.history
	if len(want) == 0 {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watcher := clientv3.NewWatcher(c)
	defer watcher.Close()
	var got []change
	for resp := range watcher.Watch(ctx, dataPrefix, clientv3.WithPrefix(), clientv3.WithPrevKV(),
		clientv3.WithRev(want[0].Now.Mod)) {
		switch {
		// The request's own context may have ended just after the response.
		case resp.CompactRevision != 0 && r.PromotedUnverifiedSince(r.ctx, r.model.compactedAt):
			return nil // the revisions have jumped, which compacts all earlier ones
		case resp.CompactRevision != 0:
			return wrong("watch from %d: compacted at %d, but there was no compaction", want[0].Now.Mod, resp.CompactRevision)
		case resp.Err() != nil:
			return resp.Err()
		}
		for _, e := range resp.Events {
			got = append(got, change{entryOf(e.Kv), entryOf(e.PrevKv)})
		}
		if len(got) >= len(want) {
			return same("watch", got, want)
		} else if err := same("watch", got, want[:len(got)]); err != nil {
			return err
		}
	}
	return fmt.Errorf("watch: %d of %d events: %w", len(got), len(want), cmp.Or(ctx.Err(), errors.New("closed")))
}

func (r *rig) askLeases(ctx context.Context, c *clientv3.Client) error {
	resp, err := c.Leases(ctx)
	if err != nil {
		return err
	}
	var got []int64
	for _, l := range resp.Leases {
		got = append(got, int64(l.ID))
	}
	slices.Sort(got)
	if err := same("leases", got, slices.Sorted(slices.Values(r.model.leases))); err != nil {
		return err
	}
	for _, id := range got {
		l, err := c.TimeToLive(ctx, clientv3.LeaseID(id), clientv3.WithAttachedKeys())
		if err != nil {
			return err
		}
		if l.GrantedTTL != leaseTTL || l.TTL < leaseTTL/2 {
			return wrong("lease %d has %d of %d seconds left", id, l.TTL, l.GrantedTTL)
		}
		var keys []string
		for _, key := range l.Keys {
			keys = append(keys, string(key))
		}
		slices.Sort(keys)
		if err := same(fmt.Sprint("keys of lease ", id), keys, r.model.attached(id)); err != nil {
			return err
		}
	}
	return nil
}

func (r *rig) askUsers(ctx context.Context, c *clientv3.Client) error {
	users, err := c.UserList(ctx)
	if err != nil {
		return err
	}
	roles, err := c.RoleList(ctx)
	if err != nil {
		return err
	}
	want := r.model.users
	if err := cmp.Or(same("users", users.Users, want), same("roles", roles.Roles, want)); err != nil {
		return err
	}
	for _, name := range want {
		user, userErr := c.UserGet(ctx, name)
		role, roleErr := c.RoleGet(ctx, name)
		switch err := errors.Join(userErr, roleErr); {
		case errors.Is(err, rpctypes.ErrUserNotFound), errors.Is(err, rpctypes.ErrRoleNotFound):
			return wrong("%s: %v", name, err)
		case err != nil:
			return err
		case !slices.Equal(user.Roles, []string{name}) || len(role.Perm) != 1 || string(role.Perm[0].Key) != name:
			return wrong("%s has the roles %q and the permissions %v", name, user.Roles, role.Perm)
		}
	}
	return nil
}

// askBallast also displaces all other values from the node's cache.
func (r *rig) askBallast(ctx context.Context, c *clientv3.Client) error {
	for i := range ballastKeys {
		resp, err := c.Get(ctx, fmt.Sprint(ballastPrefix, i))
		if err != nil {
			return err
		}
		if len(resp.Kvs) != 1 || string(resp.Kvs[0].Value) != strings.Repeat("b", ballastSize) {
			return wrong("key %s%d is missing or has another value", ballastPrefix, i)
		}
	}
	return nil
}

// keepAsking runs a client at each data node until stop is called. The model must not change
// meanwhile. A wrong answer fails the test.
func (r *rig) keepAsking() (stop func()) {
	ctx, cancel := context.WithCancel(r.ctx)
	var clients sync.WaitGroup
	for _, node := range cluster.DataNodes {
		clients.Go(func() {
			for round := slices.Concat([]question{(*rig).askBallast}, questions); ; round = questions {
				for _, ask := range round {
					asking, cancel := context.WithTimeout(ctx, requestWithin)
					err := ask(r, asking, r.clients[node])
					if cancel(); errors.Is(err, errWrong) {
						r.t.Errorf("%s through %s: %v", time.Now().Format("15:04:05.000"), node, err)
						return
					}
				}
				if !wait.For(ctx, askEvery) {
					return
				}
			}
		})
	}
	stop = func() { cancel(); clients.Wait() }
	r.t.Cleanup(stop)
	return stop
}

// compare requires the right answer to every question through the nodes.
func (r *rig) compare(nodes ...string) {
	r.t.Helper()
	for _, node := range nodes {
		for _, ask := range questions {
			r.retry(node+" answers", func(ctx context.Context) error {
				err := ask(r, ctx, r.clients[node])
				if errors.Is(err, errWrong) {
					r.t.Fatalf("through %s: %v", node, err)
				}
				return err
			})
		}
	}
}

// askShop reads the application's table on the primary, with and without its index.
func (r *rig) askShop(ctx context.Context, primary string) error {
	const read = "SELECT id || ' ' || n FROM sold WHERE id >= 0 AND note = md5(id::text) ORDER BY id"
	var want []string
	for id, n := range r.model.sold {
		want = append(want, fmt.Sprint(id, n))
	}
	for _, without := range []string{"seqscan", "indexscan"} {
		got, err := execute(ctx, r.shopDSN(primary), "SET enable_bitmapscan = off; SET enable_"+without+" = off", read)
		if err = cmp.Or(err, same("the application's table without "+without, got, want)); err != nil {
			return err
		}
	}
	return nil
}
