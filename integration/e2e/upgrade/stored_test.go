package upgrade

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/harness/watchcheck"
	"kineshim/proto"
)

// stored is what was written through every API, with the responses to later reads.
type stored struct {
	r *rig
	// compacted is the revision below which there is no history, last that of the last write.
	compacted, last int64
	// events is the number of events in the cluster record's history.
	events int
	// seen has the responses that must not change, by request.
	seen map[string]string
}

const (
	// storedPrefix is the prefix of the keys. No other client writes under it.
	storedPrefix = "/stored/"
	// storedPods is how many of them look like Kubernetes' pods.
	storedPods = 60
	// leaseTTL outlasts every test, in seconds.
	leaseTTL = 4 * 3600
)

// store writes through every API, performs every operator action that leaves a trace, and enables
// access control. From then on, the clients log in as root.
func (r *rig) store(t *testing.T) *stored {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*askWithin)
	defer cancel()
	s := &stored{r: r}
	s.writeKeys(ctx, t)
	s.writeUsers(ctx, t)
	s.operate(ctx, t)
	s.seen = s.look(ctx, t, cluster.A)
	s.check(t)
	return s
}

func (s *stored) writeKeys(ctx context.Context, t *testing.T) {
	t.Helper()
	do := func(_ any, err error) {
		t.Helper()
		must(t, err)
	}
	put := func(through, key, value string, opts ...clientv3.OpOption) int64 {
		t.Helper()
		resp, err := s.r.clients[through].Put(ctx, storedPrefix+key, value, opts...)
		must(t, err)
		return resp.Header.Revision
	}
	pod := func(n int) string { return fmt.Sprintf("pods/%02d", n) }
	for n := range storedPods {
		put(both, pod(n), "first")
	}
	s.compacted = put(cluster.A, "before-compaction", "")
	for n := range storedPods / 2 {
		put(both, pod(n), strings.Repeat("second ", n))
	}
	put(cluster.A, "bytes/\xff\x00'\\", "\x00\xff\xfe'\\")
	put(cluster.B, "large", string(watchcheck.Value("large", 500<<10)))
	c := s.r.clients[both]
	do(c.Txn(ctx).If(clientv3.Compare(clientv3.Version(storedPrefix+pod(0)), "=", 2)).Then(
		clientv3.OpPut(storedPrefix+"together/1", "1"), clientv3.OpPut(storedPrefix+"together/2", "2"),
		clientv3.OpDelete(storedPrefix+pod(10))).Commit())
	do(c.Delete(ctx, storedPrefix+"pods/2", clientv3.WithPrefix())) // ten of them
	for _, fate := range []string{"kept", "revoked"} {
		lease, err := c.Grant(ctx, leaseTTL)
		must(t, err)
		put(cluster.A, "leased/1/"+fate, "", clientv3.WithLease(lease.ID))
		put(cluster.B, "leased/2/"+fate, "", clientv3.WithLease(lease.ID))
		do(c.KeepAliveOnce(ctx, lease.ID))
		if fate == "revoked" {
			do(c.Revoke(ctx, lease.ID))
		}
	}
	do(c.Compact(ctx, s.compacted, clientv3.WithCompactPhysical()))
	s.last = put(cluster.A, "last", "")
}

func (s *stored) writeUsers(ctx context.Context, t *testing.T) {
	t.Helper()
	do := func(_ any, err error) {
		t.Helper()
		must(t, err)
	}
	c := s.r.clients[both]
	for user, role := range map[string]string{"root": "root", "alice": "clerk"} {
		do(c.UserAdd(ctx, user, user))
		do(c.RoleAdd(ctx, role))
		do(c.UserGrantRole(ctx, user, role))
	}
	do(c.RoleGrantPermission(ctx, "clerk", storedPrefix, clientv3.GetPrefixRangeEnd(storedPrefix),
		clientv3.PermissionType(clientv3.PermRead)))
	do(c.AuthEnable(ctx))
	s.r.login(t, "root")
}

func (s *stored) file(name string) string { return filepath.Join(s.r.Dir(), name) }

// operate leaves the traces of an operator: a snapshot, credentials, a revoked name, and a history.
func (s *stored) operate(ctx context.Context, t *testing.T) {
	t.Helper()
	do := func(program string, args ...string) {
		t.Helper()
		_, err := output(ctx, program, args...)
		must(t, err)
	}
	do(s.r.old.Shimctl, "--socket", s.r.SocketPath(cluster.B), "snapshot", "save", s.file("stored.snap"))
	for _, name := range []string{"carol", "dave"} {
		do(s.r.old.Kineshim, "operator", name, "--may", "look", "--config", s.file("a.yaml"), "--out", s.file(name+".json"))
	}
	do(s.r.old.Shimctl, "--socket", s.r.SocketPath(cluster.A), "operator", "revoke", "dave")
	control, err := s.r.Control(cluster.A)
	must(t, err)
	h, err := control.History(ctx, &proto.HistoryRequest{})
	must(t, err)
	s.events = len(h.Events)
}

// output runs a command, and returns what it prints.
func output(ctx context.Context, program string, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, program, args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s %s: %w\n%s", filepath.Base(program), strings.Join(args, " "), err, out)
	}
	return string(out), err
}

// check checks through each node that everything is still there.
func (s *stored) check(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*askWithin)
	defer cancel()
	for _, node := range cluster.DataNodes {
		compare(t, node, s.look(ctx, t, node), s.seen)
	}
}

// compare checks that a node shows what was seen before.
func compare(t *testing.T, node string, got, want map[string]string) {
	t.Helper()
	for _, what := range slices.Sorted(maps.Keys(want)) {
		if got[what] != want[what] {
			t.Errorf("%s through %s: %s\nwant %s", what, node, short(got[what]), short(want[what]))
		}
	}
	if len(got) != len(want) {
		t.Errorf("%d things seen through %s, %d before", len(got), node, len(want))
	}
}

func short(text string) string { return text[:min(len(text), 400)] }

// sight is what one node shows.
type sight struct {
	t    *testing.T
	node string
	seen map[string]string
}

func (s *sight) note(what string, v any, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatalf("%s through %s: %v", what, s.node, err)
	}
	text, err := json.Marshal(v)
	must(s.t, err)
	s.seen[what] = string(text)
}

// answer records what show extracts from a response.
func answer[T any](s *sight, what string, show func(T) any) func(T, error) {
	return func(a T, err error) {
		s.t.Helper()
		if err != nil {
			s.note(what, nil, err)
		}
		s.note(what, show(a), nil)
	}
}

// look returns everything that readers and operators see through a node, except for what changes
// with time.
func (s *stored) look(ctx context.Context, t *testing.T, node string) map[string]string {
	t.Helper()
	at := &sight{t, node, map[string]string{}}
	s.lookAtKeys(ctx, at)
	s.lookAtLeases(ctx, at)
	s.lookAtUsers(ctx, at)
	s.lookAsOperator(ctx, at)
	s.lookAtFiles(at)
	return at.seen
}

func (s *stored) lookAtKeys(ctx context.Context, at *sight) {
	at.t.Helper()
	s.lookAtPresent(ctx, at)
	c := s.r.clients[at.node]
	answer(at, "keys in between", keys)(c.Get(ctx, storedPrefix, clientv3.WithPrefix(),
		clientv3.WithRev(s.compacted+storedPods/4)))
	_, err := c.Get(ctx, storedPrefix, clientv3.WithRev(s.compacted-1))
	at.note("what was compacted", errors.Is(err, rpctypes.ErrCompacted), nil)
	saw := func(int64, string) {}
	history := watchcheck.NewStream("history", at.node, pb.NewWatchClient(c.ActiveConnection()), nil, saw)
	history.Add("", &pb.WatchCreateRequest{Key: []byte(storedPrefix), StartRevision: s.compacted + 1, PrevKv: true,
		RangeEnd: []byte(clientv3.GetPrefixRangeEnd(storedPrefix))})
	watching, stop := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { history.Run(watching) })
	err = history.Reached(ctx, s.last)
	stop()
	running.Wait()
	at.note("events", history.Watches()[0].Events(), err)
}

func keys(a *clientv3.GetResponse) any { return a.Kvs }

// lookAtPresent reads the current keys.
func (s *stored) lookAtPresent(ctx context.Context, at *sight) {
	at.t.Helper()
	c := s.r.clients[at.node]
	answer(at, "keys", keys)(c.Get(ctx, storedPrefix, clientv3.WithPrefix()))
	answer(at, "serializable keys", keys)(c.Get(ctx, storedPrefix, clientv3.WithPrefix(), clientv3.WithSerializable()))
}

func (s *stored) lookAtLeases(ctx context.Context, at *sight) {
	at.t.Helper()
	c := s.r.clients[at.node]
	all, err := c.Leases(ctx)
	must(at.t, err)
	at.note("leases", all.Leases, nil)
	for _, l := range all.Leases {
		answer(at, fmt.Sprintf("lease %x", l.ID), func(a *clientv3.LeaseTimeToLiveResponse) any {
			slices.SortFunc(a.Keys, slices.Compare)
			return []any{a.GrantedTTL, a.Keys, a.TTL > leaseTTL/2 && a.TTL <= leaseTTL}
		})(c.TimeToLive(ctx, l.ID, clientv3.WithAttachedKeys()))
	}
}

func (s *stored) lookAtUsers(ctx context.Context, at *sight) {
	at.t.Helper()
	root, alice := s.r.clients[at.node], s.r.dial(at.t, "alice", at.node)
	defer alice.Close()
	answer(at, "access control", func(a *clientv3.AuthStatusResponse) any {
		return []any{a.Enabled, a.AuthRevision}
	})(root.AuthStatus(ctx))
	for _, user := range []string{"root", "alice"} {
		answer(at, "user "+user, func(a *clientv3.AuthUserGetResponse) any { return a.Roles })(root.UserGet(ctx, user))
	}
	answer(at, "role clerk", func(a *clientv3.AuthRoleGetResponse) any { return a.Perm })(root.RoleGet(ctx, "clerk"))
	answer(at, "what alice may", func(a *clientv3.GetResponse) any { return a.Count })(alice.Get(ctx, storedPrefix+"last"))
	_, err := alice.Put(ctx, storedPrefix+"last", "x")
	at.note("what alice may not", errors.Is(err, rpctypes.ErrPermissionDenied), nil)
}

func (s *stored) lookAsOperator(ctx context.Context, at *sight) {
	at.t.Helper()
	control, err := s.r.Control(at.node)
	must(at.t, err)
	answer(at, "history", func(h *proto.HistoryResponse) any {
		var events []string
		for _, e := range h.Events[:min(s.events, len(h.Events))] {
			events = append(events, fmt.Sprint(e.AtUnixMilli, e.Epoch, e.Kind, e.Node, e.Why))
		}
		return events
	})(control.History(ctx, &proto.HistoryRequest{}))
	shimctl := s.r.shimctlFor(at.node)
	snapshot, err := output(ctx, shimctl, "snapshot", "status", "-o", "json", s.file("stored.snap"))
	must(at.t, err)
	var fields map[string]any
	must(at.t, json.Unmarshal([]byte(snapshot), &fields))
	for _, newer := range []string{"users", "roles", "format", "checksum"} {
		delete(fields, newer)
	}
	at.note("the snapshot", fields, nil)
	_, err = output(ctx, shimctl, "--credentials", s.file("carol.json"), "history")
	at.note("carol's credentials", "", err)
	_, err = output(ctx, shimctl, "--credentials", s.file("dave.json"), "history")
	at.note("dave's credentials", err != nil && strings.Contains(err.Error(), "revoked"), nil)
}

// shimctlFor returns the shimctl with which to look through the node. That of either version must
// work with both, if the other one is the previous release.
func (r *rig) shimctlFor(node string) string {
	switch {
	case r.release != Previous:
		return r.runs(node).Shimctl
	case node == cluster.A:
		return r.old.Shimctl
	}
	return r.now.Shimctl
}

// lookAtFiles reads the files that no version may change.
func (s *stored) lookAtFiles(at *sight) {
	at.t.Helper()
	for _, name := range []string{"a.yaml", "b.yaml", "w.yaml", "a/identity.json", "b/identity.json", "a/secrets.json",
		"b/secrets.json", "a/tls/ca.crt", "b/tls/ca.crt"} {
		text, err := os.ReadFile(s.file(name))
		at.note(name, cluster.WithoutPlainTextKey(string(text)), err)
	}
}
