package volumes

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	apps "k8s.io/api/apps/v1"
	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"kineshim/testkit/testenv"
	"kineshim/workloads/kube"
	"kineshim/workloads/rules"
)

// typed is what someone has put on an object, with its meaning.
type typed struct {
	key, value string
	isLabel    bool

	loss          time.Duration
	off, isFaulty bool
}

var (
	fifteen = typed{key: RecoverAnnotation, value: "15m", loss: 15 * time.Minute}
	typings = []typed{
		fifteen, fifteen, fifteen,
		{key: RecoverAnnotation, value: "1h", loss: time.Hour},
		{key: RecoverAnnotation, value: " 60 min", loss: time.Hour},
		{key: RecoverAnnotation, value: "Off", off: true},
		{key: RecoverAnnotation, value: ""},
		{key: RecoverAnnotation, value: "true", isFaulty: true},
		{key: "kineshim/recovery", value: "15m", isFaulty: true},
		{key: "kineshim.io/recover", value: "off", isFaulty: true, off: true},
		{key: RecoverAnnotation, value: "15m", isLabel: true, isFaulty: true},
		{key: RecoverAnnotation, value: "off", isLabel: true, isFaulty: true, off: true},
	}
)

func (x typed) on(name string) metav1.ObjectMeta {
	meta := metav1.ObjectMeta{Namespace: "shop", Name: name, Labels: map[string]string{}, Annotations: map[string]string{}}
	if x.isLabel {
		meta.Labels[x.key] = x.value
	} else if x.key != "" {
		meta.Annotations[x.key] = x.value
	}
	return meta
}

// modelWorkload uses the claim. With retired, only a pod from an older template does.
type modelWorkload struct {
	kind, name    string
	template, own typed
	retired       bool
}

// model is one claim, and what its owner has written.
type model struct {
	claim, namespace   typed
	workloads          []modelWorkload
	excluded, isRemote bool
}

const modelClaim = "data-w0-3"

func randomModel(r *rand.Rand) model {
	pick := func(percent int) typed {
		if r.IntN(100) >= percent {
			return typed{}
		}
		return typings[r.IntN(len(typings))]
	}

	m := model{claim: pick(15), namespace: pick(60), excluded: r.IntN(12) == 0, isRemote: r.IntN(12) == 0}
	kinds := []string{"Deployment", "Deployment", "StatefulSet", "StatefulSet", "DaemonSet", "Job", "CronJob"}
	for i := range r.IntN(4) {
		w := modelWorkload{kind: kinds[r.IntN(len(kinds))], name: fmt.Sprint("w", i), template: pick(25), own: pick(35)}
		w.retired = w.kind == "Deployment" && r.IntN(5) == 0
		m.workloads = append(m.workloads, w)
	}
	return m
}

// want follows the manual. It shares no code with the product.
func (m model) want() (loss, interval time.Duration, asks bool, from []string) {
	type level struct {
		typed
		name string
	}
	chains := [][]level{{{m.claim, "the claim"}}}
	if !m.excluded && !m.isRemote {
		namespace := level{m.namespace, "Namespace shop"}
		chains[0] = append(chains[0], namespace)
		if len(m.workloads) > 0 {
			chains = nil
		}
		for _, w := range m.workloads {
			name := w.kind + " " + w.name
			chains = append(chains,
				[]level{{m.claim, "the claim"}, {w.template, "the pod template of " + name}, {w.own, name}, namespace})
		}
	}

	interval = time.Hour
	losses := map[time.Duration]bool{}
	for _, chain := range chains {
		chain = append(slices.DeleteFunc(chain, func(l level) bool { return l.value == "" }), level{})
		loss, losses[chain[0].loss] = chain[0].loss, true
		from = append(from, chain[0].name)
		if loss > 0 {
			interval = min(interval, loss/3)
		}

		// A misspelled opt-out is an obstacle if it hides an opt-in.
		meant := chain[slices.IndexFunc(chain, func(l level) bool { return !l.off || !l.isFaulty })]
		asks = asks || (meant.value != "" && !meant.off)
	}
	if len(losses) > 1 {
		loss = 0
	}
	slices.Sort(from)
	return loss, interval, asks, slices.Compact(from)
}

// fakeAPI has the objects by their plural.
type fakeAPI struct {
	objects map[string][]any
	failing string
}

func (a *fakeAPI) RoundTrip(r *http.Request) (*http.Response, error) {
	response, plural := httptest.NewRecorder(), path.Base(r.URL.Path)
	if plural == a.failing {
		response.WriteHeader(http.StatusForbidden)
		return response.Result(), nil
	}
	err := json.NewEncoder(response).Encode(map[string]any{"items": a.objects[plural]})
	return response.Result(), err
}

func (a *fakeAPI) add(plural string, object any) {
	a.objects[plural] = append(a.objects[plural], object)
}

func ownedBy(meta metav1.ObjectMeta, kind, name string) metav1.ObjectMeta {
	meta.OwnerReferences = []metav1.OwnerReference{{Kind: kind, Name: name, Controller: new(true)}}
	return meta
}

func mounting(claim string) core.PodSpec {
	return core.PodSpec{Volumes: []core.Volume{
		{PersistentVolumeClaim: &core.PersistentVolumeClaimVolumeSource{ClaimName: claim}},
	}}
}

// moment returns the model's objects at a random moment of an outage, a rollout or a restore. Everything that
// Kubernetes has copied from a workload may be outdated.
func (m model) moment(r *rand.Rand) *fakeAPI {
	a := &fakeAPI{objects: map[string][]any{}}
	stale := func(name string) metav1.ObjectMeta { return typings[r.IntN(len(typings))].on(name) }
	staleTemplate := func() core.PodTemplateSpec {
		return core.PodTemplateSpec{ObjectMeta: stale(""), Spec: mounting(modelClaim)}
	}

	a.add("nodes", core.Node{Name: "node1", Labels: map[string]string{core.LabelHostname: "node1"},
		Annotations: map[string]string{rules.ServerAnnotation: "node1"}})
	a.add("namespaces", core.Namespace{ObjectMeta: m.namespace.on("shop")})
	a.add("namespaces", core.Namespace{ObjectMeta: stale("other")})
	m.addClaim(a, m.isRemote || r.IntN(3) > 0)

	// None of these uses the claim any more, or ever did.
	done := batch.Job{ObjectMeta: stale("done"), Spec: batch.JobSpec{Template: staleTemplate()}}
	done.Status.Conditions = []batch.JobCondition{{Type: batch.JobComplete, Status: core.ConditionTrue}}
	a.add("jobs", done)
	a.add("pods", core.Pod{ObjectMeta: ownedBy(stale("done-x"), "Job", "done"), Spec: mounting(modelClaim),
		Status: core.PodStatus{Phase: core.PodSucceeded}})
	foreign := apps.DaemonSet{ObjectMeta: stale("w0"), Spec: apps.DaemonSetSpec{Template: staleTemplate()}}
	foreign.Namespace = "other"
	a.add("daemonsets", foreign)
	a.add("statefulsets", apps.StatefulSet{ObjectMeta: stale("w"),
		Spec: apps.StatefulSetSpec{VolumeClaimTemplates: []core.PersistentVolumeClaim{{Name: "data"}}}})

	for _, w := range m.workloads {
		meta := w.own.on(w.name)
		template := core.PodTemplateSpec{ObjectMeta: w.template.on(""), Spec: mounting(modelClaim)}
		pod := core.Pod{ObjectMeta: ownedBy(stale(w.name+"-x"), w.kind, w.name), Spec: mounting(modelClaim)}

		switch w.kind {
		case "Deployment":
			if w.retired {
				template.Spec = core.PodSpec{}
			}
			a.add("deployments", apps.Deployment{ObjectMeta: meta,
				Spec: apps.DeploymentSpec{Replicas: new(int32(1)), Template: template}})
			for i, revision := range []string{"-old", "-5d8f"} {
				a.add("replicasets", apps.ReplicaSet{ObjectMeta: ownedBy(stale(w.name+revision), w.kind, w.name),
					Spec: apps.ReplicaSetSpec{Replicas: new(int32(i)), Template: staleTemplate()}})
			}
			pod.ObjectMeta = ownedBy(pod.ObjectMeta, "ReplicaSet", w.name+"-5d8f")
			pod.Labels[apps.DefaultDeploymentUniqueLabelKey] = "5d8f"
		case "StatefulSet":
			spec := apps.StatefulSetSpec{Replicas: new(int32(1 + r.IntN(5))), Template: template}
			if w.name == "w0" {
				spec.Template.Spec, spec.VolumeClaimTemplates = core.PodSpec{}, []core.PersistentVolumeClaim{{Name: "data"}}
			}
			a.add("statefulsets", apps.StatefulSet{ObjectMeta: meta, Spec: spec})
		case "DaemonSet":
			a.add("daemonsets", apps.DaemonSet{ObjectMeta: meta, Spec: apps.DaemonSetSpec{Template: template}})
		case "Job":
			a.add("jobs", batch.Job{ObjectMeta: meta, Spec: batch.JobSpec{Template: template}})
		case "CronJob":
			a.add("cronjobs", batch.CronJob{ObjectMeta: meta,
				Spec: batch.CronJobSpec{JobTemplate: batch.JobTemplateSpec{Spec: batch.JobSpec{Template: template}}}})
			if r.IntN(2) == 0 {
				continue
			}
			a.add("jobs", batch.Job{ObjectMeta: ownedBy(stale(w.name+"-1"), w.kind, w.name),
				Spec: batch.JobSpec{Template: staleTemplate()}})
			pod.ObjectMeta = ownedBy(pod.ObjectMeta, "Job", w.name+"-1")
		}

		switch r.IntN(4) {
		case 0:
			continue
		case 1:
			pod.Status.Phase = core.PodFailed
		case 2:
			pod.DeletionTimestamp = new(metav1.Now())
		}
		a.add("pods", pod)
	}
	return a
}

func (m model) addClaim(a *fakeAPI, isBound bool) {
	claim := core.PersistentVolumeClaim{ObjectMeta: m.claim.on(modelClaim)}
	claim.UID, claim.Spec.VolumeName = "1", "pv"
	if m.excluded {
		claim.Annotations[BackupAnnotation] = "false"
	}
	a.add(Claims.Plural, claim)

	pv := core.PersistentVolume{Name: "pv"}
	pv.Spec.ClaimRef = &core.ObjectReference{UID: "1"}
	if !m.isRemote {
		pv.Spec.Local = &core.LocalVolumeSource{Path: "/data"}
		pv.Spec.NodeAffinity = &core.VolumeNodeAffinity{Required: &core.NodeSelector{
			NodeSelectorTerms: []core.NodeSelectorTerm{{MatchExpressions: []core.NodeSelectorRequirement{
				{Key: core.LabelHostname, Operator: core.NodeSelectorOpIn, Values: []string{"node1"}},
			}}},
		}}
	}
	if isBound {
		a.add(PersistentVolumes.Plural, pv)
	}
}

func (a *fakeAPI) volumes(t testing.TB) (_ []Volume, inheritErr error) {
	t.Helper()
	client, err := kube.New(&rest.Config{Host: "http://kubernetes.invalid", Transport: a})
	if err != nil {
		t.Fatal(err)
	}
	all, err := List(t.Context(), client)
	if err != nil {
		t.Fatal(err)
	}
	return all, Inherit(t.Context(), client, all)
}

func objectsOf[T any](a *fakeAPI, plural string) (all []T) {
	for _, object := range a.objects[plural] {
		all = append(all, object.(T))
	}
	return all
}

// daemonsRow returns the application as the daemon sees it, which reads fewer kinds.
func (a *fakeAPI) daemonsRow(name string) rules.Application {
	c := rules.Cluster{
		Nodes: objectsOf[core.Node](a, "nodes"), Pods: objectsOf[core.Pod](a, "pods"),
		Claims:       objectsOf[core.PersistentVolumeClaim](a, Claims.Plural),
		Volumes:      objectsOf[core.PersistentVolume](a, PersistentVolumes.Plural),
		Deployments:  objectsOf[apps.Deployment](a, "deployments"),
		StatefulSets: objectsOf[apps.StatefulSet](a, "statefulsets"),
		Namespaces:   objectsOf[core.Namespace](a, "namespaces"),
	}
	rows := c.Applications("")
	return rows[slices.IndexFunc(rows, func(row rules.Application) bool { return row.Name == name })]
}

func TestInherit_AgreesWithTheManualAtEveryMoment(t *testing.T) {
	seen := map[string]int{}
	for seed := range testenv.Seeds(1200) {
		r := rand.New(rand.NewPCG(seed, 0))
		m := randomModel(r)
		loss, interval, asks, from := m.want()
		daemonSeesAll := len(m.workloads) > 0 && !slices.ContainsFunc(m.workloads, func(w modelWorkload) bool {
			return w.retired || (w.kind != "Deployment" && w.kind != "StatefulSet")
		})

		reasons := map[string]bool{}
		for range 3 {
			a := m.moment(r)
			all, err := a.volumes(t)
			v := all[0]
			if err != nil || v.AcceptedLoss() != loss || v.Interval() != interval || v.WantsRecovery() != asks {
				t.Fatalf("seed %d: %+v\nloss %v, interval %v, wanted: %t, from %+v, %v; want %v, %v, %t",
					seed, m, v.AcceptedLoss(), v.Interval(), v.WantsRecovery(), v.OptIn(), err, loss, interval, asks)
			}
			if (v.WhyNoRecovery() == "") != (loss > 0) || (loss > 0 && fmt.Sprint(v.OptIn()) != fmt.Sprint(from)) {
				t.Fatalf("seed %d: %+v\nfrom %v, with the reason %q; want it from %v", seed, m, v.OptIn(), v.WhyNoRecovery(), from)
			}
			if daemonSeesAll && a.daemonsRow("w0").OptedIn != asks {
				t.Fatalf("seed %d: %+v\nthe daemon's OptedIn is %t", seed, m, !asks)
			}
			reasons[v.WhyNoRecovery()] = true

			for _, word := range []string{"disagree", "says nothing", "invalid", "no effect", "opted out", "excluded"} {
				seen[word] += strings.Count(v.WhyNoRecovery(), word)
			}
		}
		if len(reasons) != 1 {
			t.Fatalf("seed %d: the reason changes: %q", seed, slices.Collect(maps.Keys(reasons)))
		}
	}

	for word, count := range seen {
		if count == 0 {
			t.Errorf("no seed has a reason with %q", word)
		}
	}
}

func TestInherit_UnreadSourceIsAnObstacleOnlyIfItMatters(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	for _, plural := range []string{
		"namespaces", "pods", "deployments", "replicasets", "statefulsets", "daemonsets", "jobs", "cronjobs",
	} {
		read := func(m model) (Volume, error) {
			a := m.moment(r)
			a.failing = plural
			all, err := a.volumes(t)
			return all[0], err
		}

		v, err := read(model{namespace: fifteen, workloads: []modelWorkload{{kind: "Job", name: "w0", template: fifteen}}})
		if err == nil || v.AcceptedLoss() > 0 || !v.WantsRecovery() || !strings.Contains(v.WhyNoRecovery(), plural) {
			t.Errorf("%s: the loss is %v, with %q and %v; want an obstacle", plural, v.AcceptedLoss(), v.WhyNoRecovery(), err)
		}
		if v, _ := read(model{claim: fifteen}); v.AcceptedLoss() != fifteen.loss {
			t.Errorf("%s: a claim with its own annotation %s", plural, v.WhyNoRecovery())
		}
		if v, _ := read(model{excluded: true}); v.WantsRecovery() {
			t.Errorf("%s: an excluded claim %s", plural, v.WhyNoRecovery())
		}
	}
}

func TestInherit_FromOtherUsers(t *testing.T) {
	off := typed{key: RecoverAnnotation, value: "off"}
	pod := func(meta metav1.ObjectMeta) core.Pod { return core.Pod{ObjectMeta: meta, Spec: mounting(modelClaim)} }
	replicaSet := func(own typed, hash string) apps.ReplicaSet {
		set := apps.ReplicaSet{ObjectMeta: own.on("x")}
		set.Labels[apps.DefaultDeploymentUniqueLabelKey], set.Spec.Template.Spec = hash, mounting(modelClaim)
		return set
	}
	cronJob := batch.CronJob{ObjectMeta: fifteen.on("x")}
	cronJob.Spec.JobTemplate.ObjectMeta, cronJob.Spec.JobTemplate.Spec.Template.Spec = off.on(""), mounting(modelClaim)

	for name, c := range map[string]struct {
		plural string
		object any
		why    string
	}{
		"a plain pod":                  {"pods", pod(typed{}.on("x")), ""},
		"a plain pod that opts out":    {"pods", pod(off.on("x")), "opted out with kineshim/recover=off on Pod x"},
		"an operator's pod":            {"pods", pod(ownedBy(typed{}.on("x"), "Cluster", "db")), "from Cluster db, because"},
		"an operator's that opts in":   {"pods", pod(ownedBy(fifteen.on("x"), "Cluster", "db")), ""},
		"a plain ReplicaSet":           {"replicasets", replicaSet(off, ""), "off on ReplicaSet x"},
		"a deleted Deployment's":       {"replicasets", replicaSet(fifteen, "5d8f"), "outdated copies"},
		"a CronJob's template of Jobs": {"cronjobs", cronJob, "off on CronJob x"},
	} {
		a := model{namespace: fifteen}.moment(rand.New(rand.NewPCG(1, 0)))
		a.add(c.plural, c.object)

		all, err := a.volumes(t)
		if why := all[0].WhyNoRecovery(); err != nil || !strings.Contains(why, c.why) || (why == "") != (c.why == "") {
			t.Errorf("%s: WhyNoRecovery() = %q, %v; want %q", name, why, err, c.why)
		}
	}
}

func TestVolume_EphemeralClaimInheritsNothing(t *testing.T) {
	v := Volume{PVC: &core.PersistentVolumeClaim{}, Inherited: rules.OptIn{{Kind: "Namespace", Value: "15m"}}}
	v.PVC.ObjectMeta = ownedBy(v.PVC.ObjectMeta, "Pod", "web")
	if v.AcceptedLoss() > 0 || v.Interval() != DefaultInterval {
		t.Errorf("the loss is %v, and the interval %v; want none, and the default", v.AcceptedLoss(), v.Interval())
	}
}
