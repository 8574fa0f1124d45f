package recovery

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/internal/health/observed"
	"kineshim/volumes"
	"kineshim/workloads/rules"
)

// twoPods is one Helm release on node1, which is lost. db-0 has the claim data, and web-0 has
// media.
func twoPods() *facts {
	f := recoverable()
	f.pod().Labels = map[string]string{instanceLabel: "cloud"}
	f.cluster.Pods = append(f.cluster.Pods, *f.pod().DeepCopy())

	db, web := f.pod(), f.web()
	db.Name, db.OwnerReferences[0].Name = "db-0", "db"
	db.Spec.Volumes, web.Spec.Volumes = db.Spec.Volumes[:1], web.Spec.Volumes[1:]
	return f
}

func (f *facts) web() *core.Pod { return &f.cluster.Pods[1] }

// removeWeb deletes the web pod, and returns its template.
func (f *facts) removeWeb() core.PodTemplateSpec {
	web := *f.web()
	f.cluster.Pods = f.cluster.Pods[:1]
	return core.PodTemplateSpec{ObjectMeta: web.ObjectMeta, Spec: web.Spec}
}

// leaveOnlyDeployment replaces the web pod with a Deployment that has no pod at the moment.
func leaveOnlyDeployment(replicas int32) func(*facts) {
	return func(f *facts) {
		f.cluster.Deployments = []apps.Deployment{{Namespace: "shop", Name: "web",
			Spec: apps.DeploymentSpec{Replicas: &replicas, Template: f.removeWeb()}}}
	}
}

// leaveOnlyStatefulSet is the same for a StatefulSet, whose claim media is that of its replica 3.
func leaveOnlyStatefulSet(start, replicas int32) func(*facts) {
	return func(f *facts) {
		set := apps.StatefulSet{Namespace: "shop", Name: "web"}
		set.Spec = apps.StatefulSetSpec{Replicas: &replicas, Template: f.removeWeb(),
			Ordinals:             &apps.StatefulSetOrdinals{Start: start},
			VolumeClaimTemplates: []core.PersistentVolumeClaim{{Name: "media"}}}
		set.Spec.Template.Spec.Volumes = nil

		f.cluster.StatefulSets = []apps.StatefulSet{set}
		f.volumes[1].Name = "media-web-3"
	}
}

// begin gives data the journal of a recovery.
func (f *facts) begin(application ...string) {
	f.journals["data"] = volumes.Journal{
		LastAlive: lostAt, Generation: 1, Target: volumes.Source{Server: "node2"}, Application: application,
	}
}

// permitted returns the applications that may begin, as "[shop/a shop/b] [shop/c]".
func (f *facts) permitted() string {
	var all []string
	for _, c := range f.candidates() {
		if f.permits(c) {
			all = append(all, fmt.Sprint(c.refs()))
		}
	}
	return strings.Join(all, " ")
}

func TestFacts_GroupClaimsByInstance(t *testing.T) {
	const together, apart, onlyData = "[shop/data shop/media]", "[shop/data] [shop/media]", "[shop/data]"
	now := new(metav1.Now())

	for name, c := range map[string]struct {
		change func(*facts)
		want   string
	}{
		"one instance":  {func(*facts) {}, together},
		"two instances": {func(f *facts) { f.web().Labels[instanceLabel] = "wiki" }, apart},
		"no label":      {func(f *facts) { f.pod().Labels, f.web().Labels = nil, nil }, apart},
		"two namespaces": {
			func(f *facts) { f.web().Namespace, f.volumes[1].Namespace = "wiki", "wiki" }, "[shop/data] [wiki/media]",
		},

		"different moments":  {editMedia(func(e *volumes.Entry) { e.Last.Time, e.Last.Moment = lostAt, 2 }), together},
		"a never used claim": {editMedia(func(e *volumes.Entry) { e.Last, e.UnusedAt = nil, lostAt }), together},

		"a terminating pod":      {func(f *facts) { f.web().DeletionTimestamp = now }, together},
		"only a replacement":     {func(f *facts) { f.web().Spec.NodeName = "" }, together},
		"only an evicted pod":    {func(f *facts) { f.web().Status.Phase = core.PodFailed }, together},
		"only a Deployment":      {leaveOnlyDeployment(1), together},
		"only a StatefulSet":     {leaveOnlyStatefulSet(2, 2), "[shop/data shop/media-web-3]"},
		"a scaled-down one":      {leaveOnlyStatefulSet(0, 3), onlyData},
		"one without replicas":   {leaveOnlyDeployment(0), onlyData},
		"a deleted workload":     {func(f *facts) { f.removeWeb() }, onlyData},
		"a deleted claim":        {func(f *facts) { f.volumes[1].PVC.DeletionTimestamp = now }, onlyData},
		"a claim on node2":       {func(f *facts) { f.volumes[1].Server = "node2" }, onlyData},
		"a claim without opt-in": {func(f *facts) { f.volumes[1].PVC.Annotations = nil }, onlyData},
		"a finished Job": {func(f *facts) {
			f.web().Status.Phase, f.web().OwnerReferences[0].Kind = core.PodSucceeded, "Job"
		}, onlyData},
		"an evicted pod whose replacement has another label": {func(f *facts) {
			evicted := *f.web().DeepCopy()
			evicted.Status.Phase, f.web().Labels = core.PodFailed, nil
			f.cluster.Pods = append(f.cluster.Pods, evicted)
		}, apart},
		"the journal of a claim that is gone": {func(f *facts) {
			f.journals["gone"] = volumes.Journal{Application: []string{"shop/data", "shop/gone", "shop/media"}}
			f.volumes[1].PVC.Annotations = nil
		}, onlyData},
		"a pod that is deleted during the downloads": {func(f *facts) {
			f.planned = []string{"shop/data", "shop/media"}
			f.removeWeb()
		}, together},
	} {
		f := twoPods()
		c.change(f)
		if got := f.permitted(); got != c.want {
			t.Errorf("%s: %q may begin; want %q", name, got, c.want)
		}
	}
}

func TestFacts_OneSiblingsObstacleHoldsBackAll(t *testing.T) {
	for why, change := range map[string]func(*facts){
		"shop/media was last backed up": editMedia(func(e *volumes.Entry) { e.Last.Time = lostAt.Add(-time.Hour) }),
		"shop/media has no backup yet":  editMedia(func(e *volumes.Entry) { e.Last = nil }),
		`shop/media has the invalid value "soon"`: func(f *facts) {
			f.volumes[1].PVC.Annotations[volumes.RecoverAnnotation] = "soon"
		},
		`shop/media has the annotation "kineshim/recovery"`: func(f *facts) {
			f.volumes[1].PVC.Annotations = map[string]string{"kineshim/recovery": "15m"}
		},
		`shop/media has the label "kineshim/recover"`: func(f *facts) {
			claim := f.volumes[1].PVC
			claim.Labels, claim.Annotations = claim.Annotations, nil
		},
		"shop/media has an unfinished move": func(f *facts) {
			f.volumes[1].Server, f.journals["media"] = "", volumes.Journal{Operation: volumes.Move, From: "node1"}
		},
		"lacks the image web:2": func(f *facts) { f.web().Spec.Containers[0].Image = "web:2" },
		"pod web-0 is pinned":   func(f *facts) { f.web().Annotations[rules.KindAnnotation] = "pinned" },
		"node off node1":        func(f *facts) { f.web().Annotations[rules.KindAnnotation] = "exclusive" },
		"more memory": func(f *facts) {
			f.own.Status.Allocatable = core.ResourceList{"memory": resource.MustParse("3Gi")}
			requests := core.ResourceList{"memory": resource.MustParse("2Gi")}
			f.pod().Spec.Containers[0].Resources.Requests, f.web().Spec.Containers[0].Resources.Requests = requests, requests
			f.web().Spec.NodeName = ""
		},
	} {
		f := twoPods()
		change(f)

		all := f.candidates()
		if len(all) != 1 || f.permits(all[0]) || !strings.Contains(all[0].Obstacle, why) {
			t.Errorf("candidates() = %v, of which %q may begin; want one with the obstacle %q", all, f.permitted(), why)
		}
	}
}

func TestFacts_RemarkOnSiblings(t *testing.T) {
	for want, change := range map[string]func(*facts){
		"":                  func(*facts) {},
		"different moments": editMedia(func(e *volumes.Entry) { e.Last.Moment++ }),
		"shop/media has opted out": func(f *facts) {
			f.volumes[1].PVC.Annotations[volumes.RecoverAnnotation] = "Off"
		},
		"shop/media lacks the annotation": func(f *facts) {
			f.volumes[1].PVC.Annotations, f.volumes[1].Uncovered = nil, "excluded"
		},
	} {
		f := twoPods()
		change(f)

		c := f.candidates()[0]
		got := strings.Join(c.remarks, "; ")
		if !f.permits(c) || !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("the remarks are %q, and the obstacle %q; want only the remark %q", got, c.Obstacle, want)
		}
	}
}

func TestFacts_ResumeAllOfAJournalsClaimsWithoutTheirPods(t *testing.T) {
	f := twoPods()
	f.begin("shop/data", "shop/media")
	f.cluster.Pods, f.volumes[0].Server = nil, ""

	if all := f.candidates(); len(all) != 1 || !all[0].resumes || len(all[0].claims) != 2 {
		t.Errorf("candidates() = %v; want to resume both claims", all)
	}
}

// 0.6.0 writes such a journal. Its PV may be deleted, after which nothing would be confirmed for
// media.
func TestFacts_AddNoSiblingToAJournalThatLacksIt(t *testing.T) {
	f := twoPods()
	f.begin("shop/data")

	all := f.candidates()
	if len(all) != 1 || !all[0].resumes || all[0].String() != "shop/data" || f.permits(all[0]) {
		t.Errorf("candidates() = %v, of which %q may begin; want only to resume shop/data", all, f.permitted())
	}
}

func TestRecovered_NamesOnlyASiblingThatStaysBehind(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*facts)
		named  bool
	}{
		"a sibling":         {func(*facts) {}, true},
		"only a Deployment": {leaveOnlyDeployment(1), true},
		"another instance":  {func(f *facts) { f.web().Labels[instanceLabel] = "wiki" }, false},
		"a claim on node2":  {func(f *facts) { f.volumes[1].Server = "node2" }, false},
	} {
		f := twoPods()
		f.volumes[0].Server, f.volumes[1].PVC.Annotations = "node2", nil
		c.change(f)
		known := volumes.Catalog{"data": {Source: volumes.Source{Server: "node2"},
			Origin: volumes.Origin{At: time.Now(), LastAlive: lostAt}}}

		got := recovered("node2", f.volumes, known, *f).Params.(observed.RecoveredVolumes)
		if slices.Equal(got.LeftBehind, []string{"shop/media"}) != c.named || len(got.Claims) != 1 {
			t.Errorf("%s: got %+v; want one case, and shop/media named: %t", name, got, c.named)
		}
	}
}
