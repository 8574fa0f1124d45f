package recovery

import (
	"strings"
	"testing"
	"time"

	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/internal/health/healthcode"
	pb "kineshim/proto"
	"kineshim/volumes"
	"kineshim/workloads/rules"
)

// lostAt is long ago: a backup doesn't age while its server is down.
var lostAt = time.Date(2026, 1, 1, 3, 0, 0, 0, time.UTC)

// recoverable has a StatefulSet with the claims data and media on node1, which is lost.
func recoverable() *facts {
	c := &rules.Cluster{Nodes: make([]core.Node, 2), Pods: make([]core.Pod, 1)}
	f := &facts{cluster: c, other: &c.Nodes[0], own: &c.Nodes[1], renewed: lostAt,
		catalog: volumes.Catalog{}, journals: map[string]volumes.Journal{},
		verdict: &pb.LossVerdict{Server: "node1", SilentMs: healthcode.RecoveryAfter.Milliseconds(), Lost: true}}
	f.other.ObjectMeta = metav1.ObjectMeta{Name: "node1", Annotations: map[string]string{}}
	f.own.ObjectMeta = metav1.ObjectMeta{Name: "node2", Annotations: map[string]string{}}
	f.own.Status.Images = []core.ContainerImage{{Names: []string{"docker.io/library/web:1"}}}

	f.pod().ObjectMeta = metav1.ObjectMeta{Namespace: "shop", Name: "web-0", Annotations: map[string]string{},
		OwnerReferences: []metav1.OwnerReference{{Kind: "StatefulSet", Name: "web", Controller: new(true)}}}
	f.pod().Spec = core.PodSpec{NodeName: "node1", Containers: []core.Container{{Image: "web:1"}}}

	for _, name := range []string{"data", "media"} {
		f.mount(name, claimOf(name))
		v := volumes.Volume{Namespace: "shop", Name: name, UID: name, Server: "node1",
			PVC: new(core.PersistentVolumeClaim)}
		v.PVC.Annotations = map[string]string{volumes.RecoverAnnotation: "15m"}
		f.volumes = append(f.volumes, v)
		f.catalog.Add(volumes.Backup{ID: name, Claim: v.Claim, Server: "node1", Generation: 1,
			Time: lostAt.Add(-15 * time.Minute), Moment: 1}.Entry())
	}
	return f
}

func claimOf(name string) core.VolumeSource {
	return core.VolumeSource{PersistentVolumeClaim: &core.PersistentVolumeClaimVolumeSource{ClaimName: name}}
}

func (f *facts) pod() *core.Pod { return &f.cluster.Pods[0] }

func (f *facts) mount(name string, source core.VolumeSource) {
	spec := &f.pod().Spec
	spec.Volumes = append(spec.Volumes, core.Volume{Name: name, VolumeSource: source})
	spec.Containers[0].VolumeMounts = append(spec.Containers[0].VolumeMounts, core.VolumeMount{Name: name})
}

func editMedia(change func(*volumes.Entry)) func(*facts) {
	return func(f *facts) {
		e := f.catalog["media"]
		change(&e)
		f.catalog["media"] = e
	}
}

func TestFacts_Permit(t *testing.T) {
	for name, change := range map[string]func(*facts){
		"as it is":         func(*facts) {},
		"a never used one": editMedia(func(e *volumes.Entry) { e.Last, e.UnusedAt = nil, lostAt }),
		"only a new pod":   func(f *facts) { f.pod().Spec.NodeName = "" },
		"a read-only share": func(f *facts) {
			f.mount("films", core.VolumeSource{NFS: &core.NFSVolumeSource{ReadOnly: true}})
		},
		"exclusive, with proof": func(f *facts) {
			f.pod().Annotations[rules.KindAnnotation], f.verdict.Off = "exclusive", true
		},
	} {
		f := recoverable()
		change(f)
		if all := f.candidates(); len(all) != 1 || !f.permits(all[0]) || all[0].late != "" {
			t.Errorf("%s: got %+v, want a recovery, and no word of a late backup", name, all)
		}

		f.verdict.SilentMs = 0
		if all := f.candidates(); all[0].late == "" {
			t.Errorf("%s: got %+v while the server answers, want a late backup", name, all)
		}
	}
}

func TestFacts_Refuse(t *testing.T) {
	for i, c := range []struct {
		why    string
		change func(*facts)
	}{
		{"", func(f *facts) { f.verdict.SilentMs-- }},
		{"", func(f *facts) { f.other.Status.Conditions = []core.NodeCondition{{Type: "Ready", Status: "True"}} }},
		{"", func(f *facts) { f.verdict.Lost, f.verdict.Off = false, true }},
		{"paused", func(f *facts) { f.verdict.Obstacle = "paused" }},
		{"on purpose", func(f *facts) { f.other.Annotations[rules.ShutdownAnnotation] = "then" }},
		{"cordoned", func(f *facts) { f.other.Spec.Unschedulable = true }},
		{"maintenance", func(f *facts) { f.own.Annotations[rules.LiftedAnnotation] = "then" }},

		{"more than 15m", func(f *facts) { f.renewed = lostAt.Add(time.Second) }},
		{"more than 15m", func(f *facts) { f.heard = lostAt.Add(time.Hour) }},
		{"unknown", func(f *facts) { f.renewed = time.Time{} }},
		{"unknown", func(f *facts) { f.renewed = lostAt.Add(-time.Hour) }},
		{"unknown", func(f *facts) { f.other.Annotations[rules.VacatedAnnotation] = "then" }},

		{"media needs the annotation", func(f *facts) { f.volumes[1].PVC.Annotations = nil }},
		{"opted out", func(f *facts) { f.volumes[1].PVC.Annotations[volumes.RecoverAnnotation] = "no" }},
		{"from 15m", func(f *facts) { f.volumes[1].PVC.Annotations[volumes.RecoverAnnotation] = "14m" }},
		{"excluded", func(f *facts) { f.volumes[1].Uncovered = "excluded" }},
		{"no backup yet", func(f *facts) { f.volumes[1].UID = "recreated" }},
		{"unfinished move", func(f *facts) { f.journals["media"] = volumes.Journal{Operation: volumes.Move} }},
		{"one pause", editMedia(func(e *volumes.Entry) { e.Last.Moment++ })},
		{"one point in time", editMedia(func(e *volumes.Entry) { e.Last.Moment = 0 })},
		{"current directory", editMedia(func(e *volumes.Entry) { e.Source.Generation++ })},
		{"emptied", editMedia(func(e *volumes.Entry) { e.UnusedAt = lostAt })},

		{"node off node1", func(f *facts) { f.pod().Annotations[rules.KindAnnotation] = "Exclusive" }},
		{"node off node1", func(f *facts) { f.mount("longhorn", claimOf("longhorn")) }},
		{"node off node1", func(f *facts) { f.mount("nas", core.VolumeSource{NFS: &core.NFSVolumeSource{}}) }},
		{"pinned", func(f *facts) { f.pod().Annotations[rules.KindAnnotation] = "pinned" }},
		{"no controller", func(f *facts) { f.pod().OwnerReferences = nil }},
		{"selector", func(f *facts) { f.pod().Spec.NodeSelector = map[string]string{"gpu": "yes"} }},
		{"lacks the image", func(f *facts) { f.own.Status.Images = nil }},
		{"/dev/ttyUSB0", func(f *facts) {
			f.mount("stick", core.VolumeSource{HostPath: &core.HostPathVolumeSource{Path: "/dev/ttyUSB0"}})
		}},
		{"CPU", func(f *facts) {
			f.pod().Spec.Containers[0].Resources.Requests = core.ResourceList{"cpu": resource.MustParse("1")}
		}},
		{"host port 53", func(f *facts) {
			f.pod().Spec.Containers[0].Ports = []core.ContainerPort{{HostPort: 53}}
			rival := core.Pod{Spec: core.PodSpec{NodeName: "node2", Containers: f.pod().Spec.Containers}}
			f.cluster.Pods = append(f.cluster.Pods, rival)
		}},
		{"memory", func(f *facts) {
			f.pod().Spec.Containers[0].Resources.Requests = core.ResourceList{"memory": resource.MustParse("1Gi")}
		}},
	} {
		f := recoverable()
		c.change(f)
		if got := f.candidates()[0]; f.permits(got) || !strings.Contains(got.Obstacle, c.why) {
			t.Errorf("case %d: permitted: %t, obstacle %q; want %q", i, f.permits(got), got.Obstacle, c.why)
		}
	}
}

func TestFacts_ResumeNoJournalOfAClaimThatHasMovedOn(t *testing.T) {
	for generation, want := range map[int64]bool{1: true, 0: false} {
		f := recoverable()
		f.journals["data"] = volumes.Journal{
			LastAlive: lostAt, Generation: generation, Target: volumes.Source{Server: "node2"},
		}
		if got := f.candidates()[0].resumes; got != want {
			t.Errorf("a journal of generation %d is resumed: %t", generation, got)
		}
	}
}

func TestFacts_ChooseOnlyTheCatalogsLastBackups(t *testing.T) {
	f := recoverable()
	c := f.candidates()[0]
	last := f.lastBackups(c)
	other := volumes.Backup{ID: "other", Claim: last[1].Claim, Time: lostAt}

	if got, err := f.choose(c, append(last, other)); err != nil || len(got) != 2 || got[1].ID != "media" {
		t.Errorf("beside an unpublished backup: %v, %v", got, err)
	}
	if got, err := f.choose(c, []volumes.Backup{last[0], other}); err == nil {
		t.Errorf("without the last backup: %v", got)
	}

	other.Time = lostAt.Add(time.Hour)
	if got, err := f.choose(c, append(last, other)); err == nil {
		t.Errorf("after a rollback of the datastore: %v", got)
	}
}

func TestFacts_PromiseOnlyWhatFitsTogether(t *testing.T) {
	f := recoverable()
	f.own.Status.Allocatable = core.ResourceList{"memory": resource.MustParse("3Gi")}
	f.pod().Spec.Containers[0].Resources.Requests = core.ResourceList{"memory": resource.MustParse("2Gi")}

	second := *f.pod()
	f.pod().Spec.Volumes, second.Spec.Volumes = second.Spec.Volumes[:1], second.Spec.Volumes[1:]
	f.cluster.Pods = append(f.cluster.Pods, second)

	if all := f.candidates(); !f.permits(all[0]) || f.permits(all[1]) {
		t.Errorf("obstacles %q and %q, want one for the second only", all[0].Obstacle, all[1].Obstacle)
	}
}

func TestFacts_RememberAMachineThatOutlivedItsLease(t *testing.T) {
	f, dir, later := recoverable(), t.TempDir(), lostAt.Add(time.Hour)
	for _, step := range []struct {
		daemonSays int64
		want       time.Time
	}{
		{later.UnixMilli(), later}, {0, later}, {lostAt.UnixMilli(), lostAt}, {0, time.Time{}},
	} {
		f.verdict.HeardUnixMilli = step.daemonSays
		if got, err := f.lastHeard(dir); err != nil || !got.Equal(step.want) {
			t.Fatalf("got %v, %v; want %v", got, err, step.want)
		}
	}
}
