package transfercmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/kineshim/snapshot"
	"kineshim/kineshim/snapshot/kinedb"
	"kineshim/kineshim/snapshot/transfer"
	"kineshim/proto"
)

const systemNamespace = "/registry/namespaces/kube-system"

// stateDB writes a k3s database with the keys, whose values are their names.
func stateDB(t *testing.T, keys ...string) string {
	t.Helper()
	slices.Sort(keys)
	path := filepath.Join(t.TempDir(), "state.db")
	err := kinedb.WriteSQLite(t.Context(), path, &snapshot.Content{
		Header: snapshot.Header{Revision: 100, Keys: int64(len(keys)), Leases: 1},
		Leases: []snapshot.Lease{{ID: 5, TTL: 3600, Remaining: time.Hour}},
		Rows: func(_ context.Context, yield func(snapshot.Row) error) error {
			for i, k := range keys {
				r := snapshot.Row{Key: k, Value: []byte(k), Create: int64(i + 1), Mod: int64(i + 1), Version: 1}
				if strings.HasPrefix(k, "/registry/events/") {
					r.Lease = 5
				}
				if err := yield(r); err != nil {
					return err
				}
			}
			return nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// takingNode is a primary that accepts an import and then serves its keys, after change.
type takingNode struct {
	*restoreControl
	etcdserverpb.UnimplementedKVServer
	etcdserverpb.UnimplementedLeaseServer
	change func([]*mvccpb.KeyValue) []*mvccpb.KeyValue
	busy   int // requests that are refused at first
}

func (n *takingNode) keys() (kvs []*mvccpb.KeyValue) {
	_, data := n.got()
	r, err := snapshot.NewReader(bytes.NewReader(data))
	for err == nil {
		var rec snapshot.Record
		if rec, err = r.Next(); err == nil && rec.Row != nil {
			w := rec.Row
			kvs = append(kvs, &mvccpb.KeyValue{Key: []byte(w.Key), Value: w.Value, CreateRevision: w.Create,
				ModRevision: w.Mod, Version: w.Version, Lease: w.Lease})
		}
	}
	if !errors.Is(err, io.EOF) {
		return nil
	}
	if n.change != nil {
		kvs = n.change(kvs)
	}
	return kvs
}

func (n *takingNode) Range(_ context.Context, r *etcdserverpb.RangeRequest) (*etcdserverpb.RangeResponse, error) {
	if n.busy > 0 {
		n.busy--
		return nil, status.Error(codes.Unavailable, "loading")
	}
	kvs := slices.DeleteFunc(n.keys(), func(kv *mvccpb.KeyValue) bool { return bytes.Compare(kv.Key, r.Key) < 0 })
	a := &etcdserverpb.RangeResponse{Header: &etcdserverpb.ResponseHeader{Revision: 900}, Count: int64(len(kvs))}
	if r.CountOnly {
		return a, nil
	}
	a.More = int64(len(kvs)) > r.Limit
	a.Kvs = kvs[:min(int64(len(kvs)), r.Limit)]
	return a, nil
}

func (n *takingNode) LeaseLeases(context.Context,
	*etcdserverpb.LeaseLeasesRequest) (*etcdserverpb.LeaseLeasesResponse, error) {
	return &etcdserverpb.LeaseLeasesResponse{Leases: []*etcdserverpb.LeaseStatus{{ID: 5}}}, nil
}

func (n *takingNode) LeaseTimeToLive(_ context.Context,
	r *etcdserverpb.LeaseTimeToLiveRequest) (*etcdserverpb.LeaseTimeToLiveResponse, error) {
	return &etcdserverpb.LeaseTimeToLiveResponse{ID: r.ID, TTL: 1800, GrantedTTL: 3600}, nil
}

// serveTaking starts the node and returns its socket.
func serveTaking(t *testing.T, n *takingNode) []string {
	t.Helper()
	if n.restoreControl == nil {
		n.restoreControl = &restoreControl{answer: restored, after: -1}
	}
	return []string{serveRestore(t, n.restoreControl, func(g *grpc.Server) {
		etcdserverpb.RegisterKVServer(g, n)
		etcdserverpb.RegisterLeaseServer(g, n)
	})}
}

// k3sKeys returns more than one page of keys, to exercise paging.
func k3sKeys() []string {
	keys := []string{systemNamespace, "/registry/namespaces/default", "/registry/events/default/a.1",
		"/registry/services/specs/default/x", "/registry/helm.cattle.io/helmcharts/kube-system/traefik", "/bootstrap/1234"}
	for i := range 2*transfer.ComparePage + 3 {
		keys = append(keys, fmt.Sprintf("/registry/pods/default/p%04d", i))
	}
	return keys
}

func TestImport_CopiesAndCompares(t *testing.T) {
	n := &takingNode{busy: 2}
	r := shimctl.Invoke(t, serveTaking(t, n), "", "import", stateDB(t, k3sKeys()...))
	r.Expect(t, exitcode.OK, "state.db: 409 keys at revision ", "403  pods", "2    namespaces",
		"services/specs", "helm.cattle.io/helmcharts", "k3s's certificates",
		"leases: 1", "Imported 20 keys", "Compared: all 409 keys match what shimctl read",
		"Not imported: history", "Not imported: version counters", "Not imported: lease IDs",
		"only increased by a fixed amount")
	if first, _ := n.got(); first.GetReplace() || first.GetKeepRevision() {
		t.Errorf("%+v", first)
	}
	if strings.Contains(r.Stdout, "Treat this as a trial") {
		t.Error("the source has not changed")
	}
}

func TestImport_DryRunChangesNothing(t *testing.T) {
	n := &takingNode{}
	shimctl.Invoke(t, serveTaking(t, n), "", "import", "--dry-run", stateDB(t, k3sKeys()...)).
		Expect(t, exitcode.OK, "409 keys", "403  pods", "Nothing has changed", "is empty and ready for the import")
	if first, _ := n.got(); first != nil {
		t.Error("something was sent")
	}
	shimctl.Invoke(t, []string{DeadSocket(t)}, "", "import", "--dry-run", stateDB(t, k3sKeys()...)).Expect(t,
		exitcode.OK, "403  pods", "The import isn't possible yet")
}

func TestImport_ReportsDifferences(t *testing.T) {
	n := &takingNode{change: func(kvs []*mvccpb.KeyValue) []*mvccpb.KeyValue {
		kvs[1].Value = []byte("other")
		kvs[2].Version++
		kvs = slices.Delete(kvs, 5, 6)
		return append(kvs, &mvccpb.KeyValue{Key: []byte("/z")})
	}}
	shimctl.Invoke(t, serveTaking(t, n), "", "import", stateDB(t, k3sKeys()...)).Expect(t, exitcode.Failed,
		"stderr: 4 keys differ from the source", "stderr: has a different value",
		"stderr: a different revision, version or lease", "stderr: is missing", `stderr: "/z" is not in the source`)
}

func TestImport_RefusesIncompleteSource(t *testing.T) {
	n := &takingNode{}
	s := serveTaking(t, n)
	few := stateDB(t, "/registry/health", "/bootstrap/1234")
	shimctl.Invoke(t, s, "", "import", few).Expect(t, exitcode.Unsafe, "stderr: copied without state.db-wal",
		"stderr: nothing has changed")
	shimctl.Invoke(t, s, "", "import", stateDB(t)).Expect(t, exitcode.Failed, "stderr: it contains no keys")
	empty := filepath.Join(t.TempDir(), "state.db")
	if err := os.WriteFile(empty, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	shimctl.Invoke(t, s, "", "import", empty).Expect(t, exitcode.Failed, "stderr: is empty")
	if first, _ := n.got(); first != nil {
		t.Error("something was sent")
	}
	shimctl.Invoke(t, s, "", "import", "--incomplete", few).Expect(t, exitcode.OK, "Warning: ", "all 2 keys")
}

func TestImport_RefusesADamagedWAL(t *testing.T) {
	n := &takingNode{}
	s := serveTaking(t, n)
	file := stateDB(t, "/registry/namespaces/default")
	if err := os.WriteFile(file+"-wal", make([]byte, 9000), 0o600); err != nil {
		t.Fatal(err)
	}

	shimctl.Invoke(t, s, "", "import", file).Expect(t, exitcode.Unsafe, "no valid header", "stderr: add --incomplete")
	if first, _ := n.got(); first != nil {
		t.Error("something was sent")
	}
	shimctl.Invoke(t, s, "", "import", "--incomplete", file).Expect(t, exitcode.OK, "Warning: ")
}

func TestImport_Failures(t *testing.T) {
	path := stateDB(t, k3sKeys()...)
	full := &takingNode{restoreControl: &restoreControl{after: 1,
		answer: failing(codes.FailedPrecondition, "there are 7 keys here already")}}
	shimctl.Invoke(t, serveTaking(t, full), "", "import", path).Expect(t, exitcode.Unsafe,
		"stderr: not imported: there are 7 keys here already")
	lost := &takingNode{restoreControl: &restoreControl{after: -1,
		answer: failing(codes.Unavailable, "this node stopped being the primary")}}
	shimctl.Invoke(t, serveTaking(t, lost), "", "import", path).Expect(t, exitcode.Failed,
		"stderr: either all keys were imported or none: import again with --replace")
	shimctl.Invoke(t, serveTaking(t, &takingNode{}), "no\n", "import", "--replace", path).Expect(t, exitcode.Failed,
		"ALL KEYS of cluster c-7f3a will be deleted")
	standby := Serve(t, &FakeNode{OnStatus: Always(Variant(Paired, func(st *proto.StatusResponse) { st.Node = "b" }))})
	shimctl.Invoke(t, []string{standby}, "", "import", path).Expect(t, exitcode.Failed,
		"stderr: this is b: run the import on the primary, a")
	shimctl.Invoke(t, nil, "", "import", "--yes", path).Expect(t, exitcode.Usage)
	shimctl.Invoke(t, nil, "", "import").Expect(t, exitcode.Usage)
	for source, says := range map[string]string{
		t.TempDir():                                        "is a directory",
		SnapshotFile(t, SnapshotOf(t, 1, false)):           "use shimctl snapshot restore",
		SnapshotFile(t, []byte(strings.Repeat("no", 100))): "a k3s database (state.db)",
		SnapshotFile(t, []byte("\x1f\x8b\x08 and so on")):  "gzip data is truncated or damaged",
		"oracle://joe:secret@h/x?password=secret":          "can't import from oracle://",
	} {
		r := shimctl.Invoke(t, nil, "", "import", source)
		r.Expect(t, exitcode.Failed, "stderr: "+says, "stderr: nothing has changed")
		if strings.Contains(r.Stdout+r.Stderr, "secret") {
			t.Error("the password is shown")
		}
	}
}

func TestExport_CanBeImported(t *testing.T) {
	n := &takingNode{}
	s := serveTaking(t, n)
	shimctl.Invoke(t, s, "", "import", stateDB(t, k3sKeys()...)).Expect(t, exitcode.OK)
	path := filepath.Join(t.TempDir(), "out.db")
	shimctl.Invoke(t, s, "", "export", path).Expect(t, exitcode.OK, "409 keys at revision 900")
	shimctl.Invoke(t, serveTaking(t, &takingNode{}), "", "import", path).Expect(t, exitcode.OK, "all 409 keys")
	shimctl.Invoke(t, s, "", "export", path).Expect(t, exitcode.Usage, "stderr: already exists")
	if left, _ := filepath.Glob(path + "*"); len(left) != 1 {
		t.Errorf("left behind: %v", left)
	}
}

// The node's first response has the key count.
func TestExport_FailsOnMissingKeys(t *testing.T) {
	n := &takingNode{}
	s := serveTaking(t, n)
	shimctl.Invoke(t, s, "", "import", stateDB(t, k3sKeys()...)).Expect(t, exitcode.OK)
	asked := 0
	n.change = func(kvs []*mvccpb.KeyValue) []*mvccpb.KeyValue {
		if asked++; asked > 1 {
			return kvs[:300]
		}
		return kvs
	}
	path := filepath.Join(t.TempDir(), "out.db")
	shimctl.Invoke(t, s, "", "export", path).Expect(t, exitcode.Failed, "stderr: nothing was saved",
		"stderr: received 300 keys instead of 409")
	if left, _ := filepath.Glob(path + "*"); len(left) != 0 {
		t.Errorf("left behind: %v", left)
	}
}

func TestExport_EtcdFormatIsSnapshot(t *testing.T) {
	path := filepath.Join(t.TempDir(), "etcd.snap")
	s := ServeSaver(t, &Saver{Parts: [][]byte{SnapshotOf(t, 3, false)}})
	shimctl.Invoke(t, []string{s}, "", "export", "--format", "etcd", path).Expect(t, exitcode.OK, "Saved to "+path)
	shimctl.Invoke(t, []string{s}, "", "export", "--format", "oracle", path).Expect(t, exitcode.Usage)
}
