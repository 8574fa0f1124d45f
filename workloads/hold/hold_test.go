package hold

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"kineshim/workloads/kube"
	"kineshim/workloads/rules"
)

const defaultLimit = 300 * time.Second

// world is an API server, with Kubernetes' rule for evictions: the first limit that it sees on a tainted Node
// counts, until the pod has none. TestWorkloads_HeldPodsWaitForProof runs the same cases on the real one.
type world struct {
	t      *testing.T
	client *kube.Client

	mu    sync.Mutex // guards the fields below
	nodes []core.Node
	pods  []core.Pod
	// templates has the tolerations of each pod's Job.
	templates map[string][]core.Toleration
	// evictions has the limit after which a pod will be evicted.
	evictions map[string]time.Duration
	// before runs at each request. refuses is a pod that can't be changed.
	before  func()
	refuses string
	patches int
}

// newWorld has the servers node1 and node2, and an agent.
func newWorld(t *testing.T) *world {
	w := &world{
		t: t, templates: map[string][]core.Toleration{}, evictions: map[string]time.Duration{}, before: func() {},
	}
	for name, server := range map[string]string{"node1": "node1", "node2": "node2", "agent": ""} {
		w.nodes = append(w.nodes, core.Node{
			Name: name, Annotations: map[string]string{rules.ServerAnnotation: server}})
	}

	var err error
	if w.client, err = kube.New(&rest.Config{Host: "http://api", Transport: w}); err != nil {
		t.Fatal(err)
	}
	return w
}

func limit(key string, d time.Duration) core.Toleration {
	return core.Toleration{Key: key, Operator: core.TolerationOpExists, Effect: core.TaintEffectNoExecute,
		TolerationSeconds: new(int64(d.Seconds()))}
}

// add creates a Job's pod, which writes to a hostPath unless that is "". Its template sets chosen, unless that is 0.
func (w *world) add(name, node, hostPath string, chosen time.Duration) {
	p := core.Pod{
		Namespace: "shop", Name: name, UID: types.UID(name),
		OwnerReferences: []metav1.OwnerReference{
			{APIVersion: "batch/v1", Kind: "Job", Name: name, UID: types.UID(name), Controller: new(true)}},
		Spec: core.PodSpec{NodeName: node, Tolerations: []core.Toleration{
			limit(core.TaintNodeNotReady, defaultLimit), limit(core.TaintNodeUnreachable, defaultLimit)}},
	}
	if hostPath != "" {
		p.Spec.Volumes = []core.Volume{{HostPath: &core.HostPathVolumeSource{Path: hostPath}}}
		p.Spec.Containers = []core.Container{{VolumeMounts: []core.VolumeMount{{}}}}
	}
	if chosen != 0 {
		w.templates[name] = []core.Toleration{
			limit(core.TaintNodeNotReady, chosen), limit(core.TaintNodeUnreachable, chosen),
		}
		p.Spec.Tolerations = w.templates[name]
	}
	w.pods = append(w.pods, p)
}

// taint gives all Nodes the taint, or none for "".
func (w *world) taint(key string) {
	for i := range w.nodes {
		w.nodes[i].Spec.Taints = nil
		if key != "" {
			w.nodes[i].Spec.Taints = []core.Taint{{Key: key, Effect: core.TaintEffectNoExecute}}
		}
	}
	w.schedule()
}

func (w *world) schedule() {
	taints := w.nodes[0].Spec.Taints
	for _, p := range w.pods {
		var seconds *int64
		for _, t := range p.Spec.Tolerations {
			if len(taints) > 0 && t.Key == taints[0].Key {
				seconds = t.TolerationSeconds
			}
		}

		if _, scheduled := w.evictions[p.Name]; seconds == nil {
			delete(w.evictions, p.Name)
		} else if !scheduled {
			w.evictions[p.Name] = time.Duration(*seconds) * time.Second
		}
	}
}

func (w *world) RoundTrip(r *http.Request) (*http.Response, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.before()

	response := httptest.NewRecorder()
	response.Header().Set("Content-Type", "application/json")
	var body any
	switch name := path.Base(r.URL.Path); {
	case r.Method == http.MethodPatch && name == w.refuses:
		response.WriteHeader(http.StatusForbidden)
	case r.Method == http.MethodPatch:
		w.patch(name, r)
	case name == "nodes":
		body = map[string]any{"items": w.nodes}
	case name == "pods":
		body = map[string]any{"items": w.pods}
	case strings.HasPrefix(r.URL.Path, "/apis/batch/v1/namespaces/shop/jobs/"):
		body = map[string]any{"spec": map[string]any{
			"template": core.PodTemplateSpec{Spec: core.PodSpec{Tolerations: w.templates[name]}}}}
	}
	err := json.NewEncoder(response).Encode(body)
	return response.Result(), err
}

func (w *world) patch(name string, r *http.Request) {
	var patch core.Pod
	if err := json.NewDecoder(r.Body).Decode(&patch); err != nil {
		w.t.Error(err)
	}
	w.patches++

	for i := range w.pods {
		if p := &w.pods[i]; p.Name == name && p.UID == patch.UID {
			p.Spec.Tolerations, p.Annotations = patch.Spec.Tolerations, patch.Annotations
			if patch.Annotations[rules.HeldAnnotation] == "" {
				p.Annotations = nil
			}
		}
	}
	w.schedule()
}

func (w *world) apply() {
	w.t.Helper()
	if refusals, err := Apply(w.t.Context(), w.client); err != nil || len(refusals) > 0 {
		w.t.Fatalf("Apply() = %v, %v", refusals, err)
	}
}

func (w *world) staysForYears(name string) bool {
	after, scheduled := w.evictions[name]
	return !scheduled || after > 9*365*24*time.Hour
}

func (w *world) encodePods() []byte {
	encoded, err := json.Marshal(w.pods)
	if err != nil {
		w.t.Fatal(err)
	}
	return encoded
}

// The taints come and go, also between two requests of a run.
func TestApply_RandomTaints(t *testing.T) {
	keys := []string{"", core.TaintNodeNotReady, core.TaintNodeUnreachable}
	for seed := range uint64(60) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			w := newWorld(t)
			w.add("files", "node1", "/srv", 0)
			w.add("more files", "node2", "/srv", 0)
			w.add("no files", "node1", "", 0)
			w.add("on an agent", "agent", "/srv", 0)
			w.add("chosen", "node1", "/srv", defaultLimit)
			original := w.encodePods()

			for range 1 + random.IntN(3) {
				key, requests := keys[random.IntN(len(keys))], random.IntN(14)
				w.before = func() {
					if requests--; requests == -1 {
						w.taint(key)
					}
				}
				w.apply()
			}
			w.before = func() {}

			w.taint(keys[1+random.IntN(2)])
			for _, p := range w.pods {
				want := p.Name == "files" || p.Name == "more files"
				if got := w.staysForYears(p.Name); got != want {
					t.Errorf("seed %d: pod %q is held: %v, want %v", seed, p.Name, got, want)
				}
			}

			if err := Release(t.Context(), w.client); err != nil {
				t.Fatal(err)
			}
			if got := w.encodePods(); !bytes.Equal(got, original) {
				t.Errorf("seed %d: the released pods are\n%s\nwant\n%s", seed, got, original)
			}
			if got := w.evictions["files"]; got != defaultLimit {
				t.Errorf("seed %d: a released pod is evicted after %v, want %v", seed, got, defaultLimit)
			}
		})
	}
}

// 0.7.0 never moves a pod without a limit.
func TestApply_RemovesLimitsOnlyWhenItIsTooLateToExtendThem(t *testing.T) {
	w := newWorld(t)
	expect := func(want string) {
		t.Helper()
		w.apply()
		var unlimited []string
		for _, p := range w.pods {
			if p.Spec.Tolerations[1].TolerationSeconds == nil {
				unlimited = append(unlimited, p.Name)
			}
		}
		if got := fmt.Sprint(unlimited); got != want {
			t.Errorf("pods without a limit: %s, want %s", got, want)
		}
	}

	w.add("early", "node1", "/srv", 0)
	expect("[]")
	w.add("late", "node1", "/srv", 0)
	w.taint(core.TaintNodeUnreachable)
	expect("[late]")
	w.taint("")
	expect("[]")

	before := w.patches
	w.apply()
	if w.patches != before {
		t.Errorf("a run without changes has sent %d patches", w.patches-before)
	}
}

func TestApply_ReportsARefusalAndContinues(t *testing.T) {
	w := newWorld(t)
	w.add("first", "node1", "/srv", 0)
	w.add("second", "node1", "/srv", 0)
	w.refuses = "first"

	refusals, err := Apply(t.Context(), w.client)
	if err != nil || len(refusals) != 1 || refusals[0].Pod != "shop/first" {
		t.Errorf("Apply() = %v, %v; want a refusal of shop/first", refusals, err)
	}
	w.taint(core.TaintNodeUnreachable)
	if !w.staysForYears("second") {
		t.Error("the second pod isn't held")
	}
}

func TestApply_ReleasesAPodThatBecomesStateless(t *testing.T) {
	w := newWorld(t)
	w.add("files", "node1", "/srv", 0)
	w.apply()

	w.pods[0].Annotations[rules.KindAnnotation] = "stateless"
	w.apply()
	w.taint(core.TaintNodeUnreachable)
	if got := w.evictions["files"]; got != defaultLimit {
		t.Errorf("it is evicted after %v, want %v", got, defaultLimit)
	}
}
