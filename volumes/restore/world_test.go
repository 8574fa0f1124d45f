package restore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"kineshim/k3s/k3sdata"
	"kineshim/testkit/k3stest"
	"kineshim/volumes"
	"kineshim/workloads/kube"
)

var (
	must       = k3stest.Must
	claims     = []string{"data", "media"}
	both       = Request{Operation: volumes.Restore, Claims: []string{"shop/data", "shop/media"}}
	errKilled  = errors.New("killed")
	errNoProof = errors.New("no proof")
)

// world has node2's real files and a real datastore. It simulates Kubernetes, with one pod that uses two
// claims, and that a controller replaces at once.
type world struct {
	etcdserverpb.KVClient
	Restorer
	t *testing.T
	// mu protects the simulation from the source of a move.
	mu       sync.Mutex
	nodes    map[string]*core.Node
	pvcs     map[string]*core.PersistentVolumeClaim
	pvs      map[string]*core.PersistentVolume
	pod      core.Pod
	template core.PodTemplateSpec
	uids     int
	proof    bool
	output   strings.Builder
	// started has what each new pod found in its volumes.
	started []string
	// afterEffect is called after each change, and each line of output.
	afterEffect func()
	// runPod is called before each request, while the pod is on a node.
	runPod func()
	// stopsIn counts the requests until a deleted pod has exited.
	stopsIn int
	// crashesOn is a node on which the pod never becomes ready.
	crashesOn string
	// backedUp has the claims of each backup after a move.
	backedUp [][]string
}

func newWorld(t *testing.T, kv etcdserverpb.KVClient, server string) *world {
	return newWorldIn(t, kv, server, t.TempDir()+"/k3s/storage")
}

func newWorldIn(t *testing.T, kv etcdserverpb.KVClient, server, storage string) *world {
	k3stest.Store(t, kv, nil)
	w := &world{KVClient: kv, t: t, afterEffect: func() {}, runPod: func() {}, nodes: map[string]*core.Node{},
		pvcs: map[string]*core.PersistentVolumeClaim{}, pvs: map[string]*core.PersistentVolume{}}
	client, err := kube.New(&rest.Config{Host: "http://kubernetes.invalid", Transport: w})
	must(t, err)
	w.Restorer = Restorer{Kube: client, KV: w, RequireOff: w.requireProof, Poll: time.Millisecond,
		Out: w, Extract: w.extractBackup, Uploading: func(int64) {},
		HeartbeatEvery: time.Hour, ReadyTimeout: 20 * time.Millisecond, BackUp: w.recordBackup,
		Host: volumes.Host{Server: "node2", StateDir: t.TempDir(), Allowed: []string{storage}}}
	for _, name := range []string{"node1", "node2"} {
		w.nodes[name] = &core.Node{ObjectMeta: w.meta(name), Status: core.NodeStatus{
			Conditions: []core.NodeCondition{{Type: core.NodeReady, Status: core.ConditionTrue}}}}
	}
	w.pod = core.Pod{ObjectMeta: w.meta("web-0"), Spec: core.PodSpec{NodeName: server}}
	w.pod.OwnerReferences = []metav1.OwnerReference{
		{APIVersion: "apps/v1", Kind: "StatefulSet", Name: "web", Controller: new(true)},
	}
	for _, name := range claims {
		w.addVolume(name, server)
		w.pod.Spec.Volumes = append(w.pod.Spec.Volumes, core.Volume{
			PersistentVolumeClaim: &core.PersistentVolumeClaimVolumeSource{ClaimName: name}})
	}
	return w
}

func (w *world) meta(name string) metav1.ObjectMeta {
	w.uids++
	return metav1.ObjectMeta{Namespace: "shop", Name: name, UID: types.UID(fmt.Sprint("uid", w.uids))}
}

func (w *world) path(name string) string { return filepath.Join(w.Host.Allowed[0], name) }

func (w *world) addVolume(name, server string) {
	pvc := &core.PersistentVolumeClaim{ObjectMeta: w.meta(name), Spec: core.PersistentVolumeClaimSpec{VolumeName: name}}
	w.pvcs[name] = pvc
	w.pvs[name] = &core.PersistentVolume{ObjectMeta: w.meta(name), Spec: core.PersistentVolumeSpec{
		ClaimRef: &core.ObjectReference{UID: pvc.UID}, PersistentVolumeReclaimPolicy: core.PersistentVolumeReclaimDelete,
		PersistentVolumeSource: core.PersistentVolumeSource{Local: &core.LocalVolumeSource{Path: w.path(name)}},
		NodeAffinity: &core.VolumeNodeAffinity{Required: &core.NodeSelector{NodeSelectorTerms: []core.NodeSelectorTerm{{
			MatchExpressions: []core.NodeSelectorRequirement{
				{Key: core.LabelHostname, Operator: "In", Values: []string{server}},
			},
		}}}},
	}}
	w.pvs[name].Annotations = map[string]string{provisionerNodeAnnotation: server}
	b := volumes.Backup{ID: name, Namespace: "shop", Name: name, UID: string(pvc.UID), Files: 1,
		Server: server, Path: w.path(name), Directory: "lost", Generation: 1, Time: time.Now()}
	w.Backups = append(w.Backups, b)
	must(w.t, volumes.Publish(w.t.Context(), w, b.Entry()))
}

// writeFiles gives the volumes files on node2, and makes them the claims' sources.
func (w *world) writeFiles() {
	for _, b := range w.Backups {
		k3stest.WriteFiles(w.t, b.Path, map[string]string{"file": "present"})
		must(w.t, w.Host.Adopt(w.t.Context(), w, volumes.Catalog{b.UID: b.Entry()}, b.Claim, b.Path, volumes.Origin{}))
	}
}

func (w *world) silenceNode1() { w.nodes["node1"].Status.Conditions = nil }

// read returns the content of the directories that match a pattern.
func (w *world) read(pattern string) string {
	files, err := filepath.Glob(w.path(pattern) + "/file")
	must(w.t, err)
	var all []string
	for _, file := range files {
		content, err := os.ReadFile(file)
		must(w.t, err)
		all = append(all, string(content))
	}
	return strings.Join(all, " ")
}

func (w *world) want(what string, got, want any) {
	w.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		w.t.Fatalf("%s: got %v, want %v\n%s", what, got, want, &w.output)
	}
}

func (w *world) restore(q Request) error { return w.carryOut(w.Restorer, q) }

func (w *world) carryOut(r Restorer, q Request) (err error) {
	defer func() {
		if p := recover(); p == errKilled {
			err = errKilled
		} else if p != nil {
			panic(p)
		}
	}()
	p, err := r.Plan(w.t.Context(), q)
	if err != nil {
		return err
	}

	fmt.Fprintln(&w.output, strings.Join(p.Notes, "\n"))
	return errors.Join(r.Run(w.t.Context(), p), p.Refused)
}

func (w *world) extractBackup(_ context.Context, _ volumes.Backup, dir string) error {
	must(w.t, os.RemoveAll(dir+".partial"))
	k3stest.WriteFiles(w.t, dir+".partial", map[string]string{"file": "backup"})
	w.afterEffect()
	defer w.afterEffect()
	return os.Rename(dir+".partial", dir)
}

func (w *world) recordBackup(_ context.Context, claims []string) error {
	w.backedUp = append(w.backedUp, claims)
	return nil
}

func (w *world) requireProof(context.Context, string) error {
	if !w.proof {
		return errNoProof
	}
	return nil
}

func (w *world) Write(line []byte) (int, error) {
	defer w.afterEffect()
	return w.output.Write(line)
}

func (w *world) Txn(ctx context.Context, r *etcdserverpb.TxnRequest, o ...grpc.CallOption) (
	*etcdserverpb.TxnResponse, error) {
	w.afterEffect() // of the files
	defer w.afterEffect()
	return w.KVClient.Txn(ctx, r, o...)
}

// storeObjects writes the claims and PVs as the API server does.
func (w *world) storeObjects() {
	for _, name := range claims {
		for prefix, object := range map[string]interface{ Marshal() ([]byte, error) }{
			"/registry/persistentvolumes/": w.pvs[name], "/registry/persistentvolumeclaims/shop/": w.pvcs[name],
		} {
			encoded, err := object.Marshal()
			must(w.t, err)
			must(w.t, k3sdata.Set(w.t.Context(), w, prefix+name, append([]byte("k8s\x00"), k3stest.Field(2, encoded)...)))
		}
	}
}

func (w *world) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method != http.MethodGet {
		defer w.afterEffect()
	}
	w.mu.Lock()
	defer w.mu.Unlock()

	plural, name, _ := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(r.URL.Path, "/api/v1/"), "namespaces/shop/"), "/")
	w.reconcile()
	result := map[string]any{"nodes": get(w.nodes, name), "persistentvolumeclaims": get(w.pvcs, name),
		"persistentvolumes": get(w.pvs, name), "pods": get(map[string]*core.Pod{w.pod.Name: &w.pod}, name)}[plural]
	if r.URL.Path == "/apis/apps/v1/namespaces/shop/statefulsets/web" {
		result = fields{"spec": fields{"template": w.template}}
	}

	response := httptest.NewRecorder()
	response.Header().Set("Content-Type", "application/json")
	if result == nil {
		response.WriteHeader(http.StatusNotFound)
		return response.Result(), nil
	}
	if r.Method != http.MethodGet {
		w.change(r, plural)
		w.reconcile()
	}
	must(w.t, json.NewEncoder(response).Encode(result))
	return response.Result(), nil
}

// CancelRequest is called when a killed request times out.
func (*world) CancelRequest(*http.Request) {}

func get[T any](objects map[string]*T, name string) any {
	if name == "" {
		return fields{"items": slices.Collect(maps.Values(objects))}
	}
	if object, found := objects[name]; found {
		return object
	}
	return nil
}

func (w *world) change(r *http.Request, plural string) {
	decode := func(into any) { must(w.t, json.NewDecoder(r.Body).Decode(into)) }
	switch pv := w.pvs[path.Base(r.URL.Path)]; {
	case plural == "persistentvolumeclaims": // there is no resync: only a change binds a Lost claim again
		w.pvcs[path.Base(r.URL.Path)].Status.Phase = core.ClaimBound
	case plural == "pods":
		var o metav1.DeleteOptions
		decode(&o)
		w.want("the deletion is forced", o.GracePeriodSeconds != nil, w.proof || w.nodes[w.pod.Spec.NodeName] == nil)
		w.pod.DeletionTimestamp = new(metav1.Now())
		w.stopsIn = 10
		if o.GracePeriodSeconds != nil {
			w.stopsIn = 1
		}
	case r.Method == http.MethodPost:
		decode(&pv)
		w.want("the PV exists", w.pvs[pv.Name] != nil, false)
		pv.UID = w.meta("").UID
		w.pvs[pv.Name] = pv
	case r.Method == http.MethodDelete:
		w.want("the deleted PV's policy", pv.Spec.PersistentVolumeReclaimPolicy, "Retain")
		_, err := os.Stat(filepath.Join(w.Host.StateDir, "replaced", string(pv.UID)+".json"))
		must(w.t, err)
		pv.DeletionTimestamp = new(metav1.Now())
	default:
		decode(pv)
	}
}

func (w *world) reconcile() {
	if w.pod.Spec.NodeName != "" {
		w.runPod()
	}
	if w.stopsIn--; w.stopsIn == 0 {
		w.pod.UID = w.meta("").UID
		w.pod.Spec.NodeName = ""
		w.pod.DeletionTimestamp = nil
	}

	var servers []string
	for name, pvc := range w.pvcs {
		pv := w.pvs[name]
		if pv == nil || pv.DeletionTimestamp != nil && pv.Finalizers == nil {
			delete(w.pvs, name)
			pvc.Status.Phase = core.ClaimLost
			continue
		}
		pv.Finalizers = []string{"kubernetes.io/pv-protection"}
		pvc.Status.Phase = cmp.Or(pvc.Status.Phase, core.ClaimBound)
		if server, _ := volumes.Locate(pv, nil); slices.Contains(claims, name) {
			servers = append(servers, server)
		}
	}
	if w.pod.Spec.NodeName == "" && len(servers) == 2 && servers[0] == servers[1] {
		w.pod.Spec.NodeName = servers[0]
		w.started = append(w.started, servers[0]+":"+w.read("data")+","+w.read("media"))
	}

	w.pod.Status.Conditions = nil
	if node := w.pod.Spec.NodeName; node != "" && node != w.crashesOn {
		w.pod.Status.Conditions = []core.PodCondition{{Type: core.PodReady, Status: core.ConditionTrue}}
	}
}
