package usage

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	coordination "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"

	"kineshim/kineshim/endpointtest"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/kine"
	"kineshim/kineshim/native"
	"kineshim/kineshim/native/compaction"
	"kineshim/kineshim/native/enginetest"
	"kineshim/node/controlapi"
	pb "kineshim/proto"
	"kineshim/testkit/pgtest"
)

// place is a key without its end, and where it must count.
type place struct{ prefix, resource, namespace string }

var places = []place{
	{"/registry/pods/shop/", "pods", "shop"},
	{"/registry/pods/web/" + strings.Repeat("long", 150), "pods", "web"},
	{"/registry/events/shop/web.17a", "events", "shop"},
	{"/registry/leases/kube-node-lease/", "leases", "kube-node-lease"},
	{"/registry/minions/", "nodes", ClusterScoped},
	{"/registry/namespaces/", "namespaces", ClusterScoped},
	{"/registry/masterleases/fd00::", "masterleases", ClusterScoped},
	{"/registry/services/specs/web/", "services", "web"},
	{"/registry/services/endpoints/web/", "endpoints", "web"},
	{"/registry/ingress/web/", "ingresses", "web"},
	{"/registry/helm.cattle.io/helmcharts/kube-system/", "helmcharts.helm.cattle.io", "kube-system"},
	{"/registry/longhorn.io/nodes/shop/", "nodes.longhorn.io", "shop"},
	{"/registry/cert-manager.io/clusterissuers/", "clusterissuers.cert-manager.io", ClusterScoped},
	{"/bootstrap/", "/bootstrap/", NotKubernetes},
	{"k3s/etcd/", "k3s/", NotKubernetes},
	{"/kineshim/volumes/", "/kineshim/", NotKubernetes},
	{"gap-", otherKeys, NotKubernetes},
}

// escapedPlaces don't fit into kine's name column.
var escapedPlaces = []place{
	{"/registry/secrets/shop/" + strings.Repeat("x", 3000), "secrets", "shop"},
	{"/\xff\x00/", "/\uFFFD\x00/", NotKubernetes},
}

type write struct {
	place
	key             string
	revision        int64
	bytes, oldBytes int64
	deleted         bool
}

// datastore is an engine on PostgreSQL, and a log of the writes that it has acknowledged.
type datastore struct {
	t         *testing.T
	pg        *pgtest.Server
	engine    engine.Engine
	server    pb.UsageControlClient
	writes    []write
	current   map[string]write
	compacted int64
}

const database = "usage"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func start(t *testing.T, factory engine.Factory) *datastore {
	// A scan that needs a temporary file fails, as on a full disk.
	pg := pgtest.New(t, "temp_file_limit=0", "work_mem=64kB")
	must(t, pg.CreateDatabase(database))
	e, err := factory(t.Context(), engine.Session{Epoch: 1, SocketDir: pg.Dir, Port: pgtest.Port,
		DSN: func(dir string) string { return pg.DSNAt(database, dir) }})
	must(t, err)
	t.Cleanup(func() { _ = e.Close() })

	address := endpointtest.Serve(t, nil, func(s *grpc.Server) {
		pb.RegisterUsageControlServer(s, controlapi.Usage{DSN: pg.DSN(database), PaceWAL: func(context.Context) {}})
	})
	server := pb.NewUsageControlClient(endpointtest.Dial(t, address))
	return &datastore{t: t, pg: pg, engine: e, server: server, current: map[string]write{}}
}

// write sends one of Kubernetes' three transactions. A nil value deletes the key.
func (d *datastore) write(p place, name string, value []byte) {
	key := p.prefix + name
	old, exists := d.current[key]
	r := &etcdserverpb.TxnRequest{
		Compare: []*etcdserverpb.Compare{{Key: []byte(key), Target: etcdserverpb.Compare_MOD,
			TargetUnion: &etcdserverpb.Compare_ModRevision{ModRevision: old.revision}}},
		Success: []*etcdserverpb.RequestOp{enginetest.PutOp(&etcdserverpb.PutRequest{Key: []byte(key), Value: value})},
	}
	if value == nil {
		r.Success[0] = enginetest.DeleteOp(key, "")
	}
	w := write{place: p, key: key, bytes: int64(len(key) + len(value)), deleted: value == nil}
	if exists {
		get := &etcdserverpb.RequestOp_RequestRange{RequestRange: &etcdserverpb.RangeRequest{Key: []byte(key)}}
		r.Failure = []*etcdserverpb.RequestOp{{Request: get}}
		w.oldBytes = old.bytes - int64(len(key))
	}

	response, err := d.engine.Txn(d.t.Context(), new(engine.Call), r)
	if !response.GetSucceeded() {
		d.t.Fatalf("write %q: %v, %v", key, response, err)
	}
	w.revision = response.Header.Revision
	d.writes = append(d.writes, w)
	d.current[key] = w
	if w.deleted {
		delete(d.current, key)
	}
}

func (d *datastore) churn(random *rand.Rand, places []place, writes int) {
	for range writes {
		p, name := places[random.IntN(len(places))], fmt.Sprint(random.IntN(20))
		value := make([]byte, 1+random.IntN(1<<random.IntN(15)))
		if _, exists := d.current[p.prefix+name]; exists && random.IntN(3) == 0 {
			value = nil
		}
		d.write(p, name, value)
	}
}

// want adds up the log.
func (d *datastore) want(namespace string, nameOf func(place) string) (all []Group) {
	for _, w := range d.writes {
		if namespace != "" && w.namespace != namespace {
			continue
		}
		i := slices.IndexFunc(all, func(g Group) bool { return g.Name == nameOf(w.place) })
		if i < 0 {
			i, all = len(all), append(all, Group{Name: nameOf(w.place)})
		}

		all[i].HistoryBytes += w.oldBytes + w.bytes
		if d.current[w.key].revision == w.revision {
			all[i].Keys++
			all[i].Bytes += w.bytes
			all[i].HistoryBytes -= w.bytes
		}
		if w.revision > d.compacted {
			all[i].RecentWrites++
		}
	}
	slices.SortFunc(all, func(a, b Group) int { return cmp.Or(int(b.Keys-a.Keys), cmp.Compare(a.Name, b.Name)) })
	return all
}

func (d *datastore) read(namespace string) Report {
	r, err := Read(d.t.Context(), d.server, Query{Namespace: namespace, Order: Orders["keys"], Progress: func(int) {}})
	must(d.t, err)
	return r
}

func (d *datastore) compare(options ...gocmp.Option) {
	d.t.Helper()
	for _, namespace := range []string{"", "shop"} {
		r := d.read(namespace)
		want := Report{
			DiskBytes: max(1, r.DiskBytes), Compacted: d.compacted > 0,
			Total:      d.want(namespace, func(place) string { return "" })[0],
			Resources:  d.want(namespace, func(p place) string { return p.resource }),
			Namespaces: d.want(namespace, func(p place) string { return p.namespace }),
		}
		if diff := gocmp.Diff(want, r, options...); diff != "" {
			d.t.Errorf("namespace %q, compacted %d (-want +got):\n%s", namespace, d.compacted, diff)
		}
	}
}

func (d *datastore) compact(revision int64, physical bool) {
	request := &etcdserverpb.CompactionRequest{Revision: revision, Physical: physical}
	_, err := d.engine.Compact(d.t.Context(), new(engine.Call), request)
	must(d.t, err)
	d.compacted = revision
}

func seeded(t *testing.T) *rand.Rand {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	return rand.New(rand.NewPCG(seed, 0))
}

var withoutHistory = cmpopts.IgnoreFields(Group{}, "HistoryBytes")

func TestRead_MatchesTheWritesToTheNativeEngine(t *testing.T) {
	d, random := start(t, native.Factory(native.Config{CompactionBatch: compaction.DefaultBatch})), seeded(t)
	d.churn(random, slices.Concat(places, escapedPlaces), 2500)
	d.compare()

	d.compact(d.writes[random.IntN(1000)].revision, false) // the rows stay
	d.compare()

	before := d.read("").Total.HistoryBytes
	d.compact(d.writes[2000].revision, true)
	d.compare(withoutHistory)
	if after := d.read("").Total.HistoryBytes; after >= before {
		t.Errorf("the history has %d bytes after its rows were deleted; want less than %d", after, before)
	}
}

// kine's rows have more copies of values than ours.
func TestRead_MatchesTheWritesToKine(t *testing.T) {
	d, random := start(t, kine.Start), seeded(t)
	own, err := d.engine.Range(t.Context(), &etcdserverpb.RangeRequest{Key: []byte("/registry/health")})
	must(t, err)
	for _, kv := range own.Kvs {
		w := write{place: place{"", "health", ClusterScoped}, key: string(kv.Key), revision: kv.ModRevision,
			bytes: int64(len(kv.Key) + len(kv.Value))}
		d.writes, d.current[w.key] = append(d.writes, w), w
	}

	d.churn(random, places, 1200)
	d.compare(withoutHistory)

	// kine compacts only on its own schedule, and records it like this.
	d.compacted = d.writes[random.IntN(len(d.writes))].revision
	_, err = d.pg.Admin(t, database).Exec(t.Context(),
		"UPDATE kine SET prev_revision = $1 WHERE name = 'compact_rev_key'", d.compacted)
	must(t, err)
	d.compare(withoutHistory)
}

func TestRead_DatesRecentWritesByTheFirstRenewalAmongThem(t *testing.T) {
	d := start(t, native.Factory(native.Config{CompactionBatch: compaction.DefaultBatch}))
	leases := place{prefix: apiServerLeases}
	began := time.Date(2027, 1, 9, 12, 0, 0, 0, time.UTC)
	for i := range 5 {
		value, err := runtime.Encode(protobuf.NewSerializer(nil, nil), &coordination.Lease{
			TypeMeta: metav1.TypeMeta{APIVersion: "coordination.k8s.io/v1", Kind: "Lease"},
			Spec:     coordination.LeaseSpec{RenewTime: &metav1.MicroTime{Time: began.Add(time.Duration(i) * time.Minute)}},
		})
		must(t, err)
		d.write(leases, "a", value)
	}
	d.write(leases, "a", []byte("k8s:enc:aescbc:v1:"))

	d.compact(d.writes[1].revision, false)
	if got, want := d.read("").RecentSince, began.Add(2*time.Minute); got == nil || !got.Equal(want) {
		t.Errorf("RecentSince = %v; want %v", got, want)
	}
	d.compact(d.writes[4].revision, false)
	if got := d.read("").RecentSince; got != nil {
		t.Errorf("RecentSince = %v with an encrypted Lease; want none", got)
	}
}
