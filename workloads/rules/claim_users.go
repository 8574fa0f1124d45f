package rules

import (
	"regexp"
	"slices"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Controller has the fields of a Deployment, StatefulSet, DaemonSet, ReplicaSet, Job or CronJob that lead
// from a claim to its default for RecoverAnnotation.
type Controller struct {
	Kind              string
	metav1.ObjectMeta `json:"metadata"`
	Spec              struct {
		Replicas             *int32
		Template             core.PodTemplateSpec
		VolumeClaimTemplates []core.PersistentVolumeClaim
		JobTemplate          struct {
			Metadata metav1.ObjectMeta
			Spec     struct{ Template core.PodTemplateSpec }
		}
	}
	Status struct {
		Conditions []struct{ Type, Status string }
	}
}

// users says which workloads use a claim. It relies on templates wherever there are any, so that it
// doesn't change when pods are evicted, deleted or replaced.
type users struct {
	// byClaim is by namespace/name. byPrefix has StatefulSets, by namespace/TEMPLATE-SET.
	byClaim, byPrefix map[string][]Workload
	// sources has the nearest first.
	sources    map[Workload][]OptInSource
	namespaces map[string]OptInSource
}

var ordinalSuffix = regexp.MustCompile(`-(0|[1-9]\d*)$`)

// of includes a StatefulSet whatever its number of replicas is.
func (x *users) of(namespace, claim string) []Workload {
	ref := namespace + "/" + claim
	if ordinal := ordinalSuffix.FindStringIndex(ref); ordinal != nil {
		return slices.Concat(x.byClaim[ref], x.byPrefix[ref[:ordinal[0]]])
	}
	return x.byClaim[ref]
}

func (c *Cluster) claimUsers() *users {
	if x := c.indexed().users; x != nil {
		return x
	}
	x := &users{byClaim: map[string][]Workload{}, byPrefix: map[string][]Workload{},
		sources: map[Workload][]OptInSource{}, namespaces: map[string]OptInSource{}}
	c.indexed().users = x

	for _, n := range c.Namespaces {
		x.namespaces[n.Name] = sourceOf("Namespace", n.Name, n.ObjectMeta)
	}

	controllers := c.controllers()
	for _, k := range controllers {
		x.sources[k.workload()] = k.sources()
	}

	// A Deployment's or CronJob's current template counts for all of its ReplicaSets or Jobs.
	topmost := map[Workload]Workload{}
	for _, k := range controllers {
		w := k.workload()
		if ref := metav1.GetControllerOf(&k); ref != nil {
			if owner := (Workload{ref.Kind, k.Namespace, ref.Name}); x.sources[owner] != nil {
				w = owner
			}
		}
		topmost[k.workload()] = w
		if !k.isOver() {
			x.addTemplate(w, k)
		}
	}

	for i := range c.Pods {
		p := &c.Pods[i]
		w := c.workloadOf(p)
		top, hasTemplate := topmost[w]
		switch {
		case !hasTemplate:
			x.addPod(w, p)
		case !finished(p): // it may have a claim that the template no longer has
			x.add(top, p.Spec)
		}
	}
	return x
}

// controllers falls back on the kinds that every snapshot has.
func (c *Cluster) controllers() (all []Controller) {
	if c.Controllers != nil {
		return c.Controllers
	}

	for _, d := range c.Deployments {
		k := Controller{Kind: "Deployment", ObjectMeta: d.ObjectMeta}
		k.Spec.Template = d.Spec.Template
		all = append(all, k)
	}
	for _, s := range c.StatefulSets {
		k := Controller{Kind: "StatefulSet", ObjectMeta: s.ObjectMeta}
		k.Spec.Template, k.Spec.VolumeClaimTemplates = s.Spec.Template, s.Spec.VolumeClaimTemplates
		all = append(all, k)
	}
	return all
}

func (x *users) add(w Workload, spec core.PodSpec) {
	for _, ref := range claimsIn(w.Namespace, spec) {
		if !slices.Contains(x.byClaim[ref], w) {
			x.byClaim[ref] = append(x.byClaim[ref], w)
		}
	}
}

func (x *users) addTemplate(w Workload, k Controller) {
	x.add(w, k.podTemplate().Spec)
	for _, claim := range k.Spec.VolumeClaimTemplates {
		prefix := k.Namespace + "/" + claim.Name + "-" + k.Name
		x.byPrefix[prefix] = append(x.byPrefix[prefix], w)
	}
}

// addPod adds a pod without a known template, as a workload of its own. An evicted one will be replaced.
func (x *users) addPod(owner Workload, p *core.Pod) {
	isOver := finished(p) && (owner.Kind == "Pod" || owner.Kind == "Job")
	if isOver || len(claimsIn(p.Namespace, p.Spec)) == 0 {
		return
	}

	w := Workload{"Pod", p.Namespace, p.Name}
	x.sources[w] = []OptInSource{sourceOf(w.Kind, w.Name, p.ObjectMeta)}
	if owner != w {
		const why = "it is missing, or of a kind that kineshim doesn't read"
		x.sources[w] = append(x.sources[w], OptInSource{Kind: owner.Kind, Name: owner.Name, Unknown: why})
	}
	x.add(w, p.Spec)
}

func claimsIn(namespace string, spec core.PodSpec) (refs []string) {
	for _, v := range spec.Volumes {
		if v.PersistentVolumeClaim != nil {
			refs = append(refs, namespace+"/"+v.PersistentVolumeClaim.ClaimName)
		}
	}
	return refs
}

func (k Controller) workload() Workload { return Workload{k.Kind, k.Namespace, k.Name} }

func (k Controller) podTemplate() core.PodTemplateSpec {
	if k.Kind == "CronJob" {
		return k.Spec.JobTemplate.Spec.Template
	}
	return k.Spec.Template
}

func (k Controller) sources() []OptInSource {
	template := sourceOf(k.Kind, k.Name, k.podTemplate().ObjectMeta)
	template.PodTemplate = true

	// A Deployment copies its annotations to a ReplicaSet, and never removes them there.
	if k.isRevision() {
		return []OptInSource{template, {Kind: k.Kind, Name: k.Name, Unknown: "its annotations may be outdated copies"}}
	}
	return []OptInSource{
		template, sourceOf(k.Kind, k.Name, k.Spec.JobTemplate.Metadata), sourceOf(k.Kind, k.Name, k.ObjectMeta),
	}
}

// isRevision reports whether it is a ReplicaSet that another object manages, or once did.
func (k Controller) isRevision() bool {
	isManaged := metav1.GetControllerOf(&k) != nil || k.Labels[apps.DefaultDeploymentUniqueLabelKey] != ""
	return k.Kind == "ReplicaSet" && isManaged
}

// isOver reports whether it is a finished Job, or an earlier revision of a workload.
func (k Controller) isOver() bool {
	for _, c := range k.Status.Conditions {
		if k.Kind == "Job" && c.Status == "True" && (c.Type == "Complete" || c.Type == "Failed") {
			return true
		}
	}
	return k.isRevision() && k.Spec.Replicas != nil && *k.Spec.Replicas == 0
}
