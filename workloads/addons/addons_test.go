package addons

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func fromManifest(name string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Annotations: map[string]string{
		"objectset.rio.cattle.io/owner-gvk": "k3s.cattle.io/v1, Kind=Addon", "objectset.rio.cattle.io/owner-name": name,
	}}
}

var selector = &metav1.LabelSelector{MatchLabels: map[string]string{"app": "x"}}

func deployment(manifest string, replicas int32, spread ...corev1.TopologySpreadConstraint) *appsv1.Deployment {
	d := &appsv1.Deployment{ObjectMeta: fromManifest(manifest)}
	d.Spec.Replicas, d.Spec.Selector, d.Spec.Template.Spec.TopologySpreadConstraints = &replicas, selector, spread
	return d
}

// expect checks that got has the parts of want, which | separates. "" means that got is empty.
func expect(t *testing.T, name, got, want string) {
	t.Helper()
	for part := range strings.SplitSeq(want, "|") {
		if !strings.Contains(got, part) || want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", name, got, part)
		}
	}
}

func TestPlanCoreDNS(t *testing.T) {
	stock, zone, own := spreadOver(selector), spreadOver(selector), spreadOver(selector)
	stock.NodeTaintsPolicy, stock.MatchLabelKeys = nil, nil
	zone.TopologyKey = "zone"
	own.NodeTaintsPolicy = new(corev1.NodeInclusionPolicyIgnore)
	for name, c := range map[string]struct {
		d           *appsv1.Deployment
		patch, note string
	}{
		"stock":         {deployment("coredns", 1, stock, zone), `"replicas":2|Honor|pod-template-hash|zone`, "is set"},
		"no constraint": {deployment("coredns", 2), "kubernetes.io/hostname|Honor", "is set"},
		"done":          {deployment("coredns", 2, spreadOver(selector)), "", "is set"},
		"own settings":  {deployment("coredns", 3, own), "", "is set"},
		"off":           {deployment("coredns", 0), "", "scaled to zero"},
		"replaced":      {deployment("my-dns", 1), "", "isn't k3s's own"},
	} {
		spec, note := planCoreDNS(c.d)
		var patch []byte
		if len(spec) > 0 {
			patch, _ = json.Marshal(spec)
		}
		expect(t, name, string(patch), c.patch)
		expect(t, name, note, c.note)
	}
}

func TestPlanTraefik(t *testing.T) {
	const both = "replicas: 2|topologyKey: kubernetes.io/hostname|nodeTaintsPolicy: Honor"
	const throttled = "additionalArguments: [" + throttleArgument + "]\n"
	chart := &helmObject{Metadata: fromManifest("traefik")}
	chart.Spec.ValuesContent = "deployment:\n  podAnnotations: {a: b}\n"
	for _, c := range []struct {
		values, manifest string
		running          *appsv1.Deployment
		content, note    string
	}{
		{values: "", content: both + "|app.kubernetes.io/name: traefik", note: "is set"},
		{values: "# only", content: "# only\n|" + both, note: "is set"},
		{values: "# why\ndeployment:\n  x: yes # so\n", content: "# why|x: yes # so|" + both, note: "is set"},
		{values: "deployment:\ntopologySpreadConstraints: []", content: both, note: "is set"},
		{values: "", running: deployment("", 4), content: "replicas: 4|app: x", note: "is set"},
		{values: "deployment: {replicas: 3}", content: "replicas: 3|Honor", note: "is set"},
		{values: throttled + "deployment: {replicas: 3}\naffinity: {podAntiAffinity: {a: [b]}}", note: "already"},
		{values: throttled + "deployment: {replicas: 3}\ntopologySpreadConstraints: [a]", manifest: "mine", note: "already"},
		{values: "a: b", manifest: "mine", note: `manifest "mine"|{"replicas":2}`},
		{values: "", running: deployment("", 0), note: "scaled to zero"},
		{values: "deployment: {replicas: 1}", note: "your values ask"},
		{values: "deployment: {kind: DaemonSet}", note: "every node"},
		{values: "autoscaling: {enabled: true}", note: "minReplicas"},
		{values: "persistence: {enabled: true}", note: "persistent volume"},
		{values: "additionalArguments: [--certificatesresolvers.le.acme.email=a]", note: "ACME"},
		{values: "certResolvers: {le: {email: a}}", note: "ACME"},
		{values: "ports: {web: {hostPort: 80}}", note: "node's ports"},
		{values: "a: &a {x: 1}\ndeployment: *a", note: "edited safely|Merge this"},
		{values: "deployment: &a {x: 1}\nb: *a", note: "edited safely"},
		{values: "a: b\n---\nc: d", note: "not a single valid"},
		{values: "a: [", note: "not a single valid"},
	} {
		config := &helmObject{Metadata: fromManifest(c.manifest)}
		config.Spec.ValuesContent = c.values
		content, note := planTraefik(chart, config, c.running)
		expect(t, c.values, content, c.content)
		expect(t, c.values, note, c.note)
		if content != "" {
			config.Spec.ValuesContent = content
			again, _ := planTraefik(chart, config, c.running)
			expect(t, "the second run for "+c.values, again, "")
		}
	}
}

func TestAddon_Expected(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		applied string
		age     time.Duration
		want    bool
	}{
		{"", 0, true}, {"ccm", time.Hour, true}, {"ccm rolebindings", time.Second, true},
		{"rolebindings traefik", time.Hour, true}, {"ccm rolebindings", time.Minute, false},
	} {
		var applied []metav1.PartialObjectMetadata
		for name := range strings.FieldsSeq(c.applied) {
			meta := metav1.ObjectMeta{Name: name, CreationTimestamp: metav1.NewTime(now.Add(-c.age))}
			applied = append(applied, metav1.PartialObjectMetadata{ObjectMeta: meta})
		}
		if got := traefik.expected(applied, now); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestAddon_Problem(t *testing.T) {
	on := func(node string, ready corev1.ConditionStatus) (p corev1.Pod) {
		p.Spec.NodeName, p.Status.Conditions = node, []corev1.PodCondition{{Type: corev1.PodReady, Status: ready}}
		return p
	}
	a, b, unready, leaving := on("a", "True"), on("b", "True"), on("b", "False"), on("b", "True")
	leaving.DeletionTimestamp = &metav1.Time{}
	for name, c := range map[string]struct {
		replicas int
		pods     []corev1.Pod
		want     string
	}{
		"spread":   {3, []corev1.Pod{a, b, a}, ""},
		"one":      {1, []corev1.Pod{a}, "workloads enable"},
		"unready":  {2, []corev1.Pod{a, unready}, "1 of 2"},
		"one node": {2, []corev1.Pod{a, leaving, a}, "are on a|rollout restart deployment/coredns"},
	} {
		got := ""
		if p := coreDNS.problem(c.replicas, c.pods); p != nil {
			got = p.Found + ": " + p.Remedy
		}
		expect(t, name, got, c.want)
	}
}
