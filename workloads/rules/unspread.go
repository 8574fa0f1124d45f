package rules

import (
	"slices"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// missingSpread returns the constraint that an application needs if all of its replicas are on one
// server. It returns nil unless that constraint would spread them now, and Spread would after a reboot.
func (c *Cluster) missingSpread(a Application, silent string) *core.TopologySpreadConstraint {
	pods := c.indexed().siblings[a.Workload]
	isSettled := a.Ready == len(pods) && a.Ready == a.Wanted
	if !isSettled || a.Ready < 2 || len(a.On) != 1 {
		return nil
	}

	template, constraint := c.spreadFor(a.Workload)
	if constraint == nil || hasPlacementRules(template) {
		return nil
	}

	const revision = apps.DefaultDeploymentUniqueLabelKey
	for _, p := range pods {
		if p.Labels[revision] != pods[0].Labels[revision] || !c.isSpreadable(p) {
			return nil
		}
	}

	own := c.Server(a.On[0])
	isInService := func(n *core.Node) bool {
		return AcceptsPods(n) && !Expected(n) && n.Annotations[ServerAnnotation] != "" && Machine(n) != silent
	}
	fits := func(n *core.Node) bool {
		need := memoryOf(pods[0])
		return n != own && isInService(n) && tolerates(pods[0], n) && (need == 0 || need <= c.freeMemory()[n.Name])
	}
	if !isInService(own) || !slices.ContainsFunc(c.destinations(pods[0]), fits) {
		return nil
	}
	return constraint
}

// spreadFor returns a workload's template, and a constraint for it. That is nil during a rollout, and if a
// change of the template would replace no pods.
func (c *Cluster) spreadFor(w Workload) (core.PodSpec, *core.TopologySpreadConstraint) {
	// With DoNotSchedule, a replica would stay pending whenever the other server is full.
	over := func(selector *metav1.LabelSelector) *core.TopologySpreadConstraint {
		return &core.TopologySpreadConstraint{MaxSkew: 1, TopologyKey: core.LabelHostname,
			WhenUnsatisfiable: core.ScheduleAnyway, LabelSelector: selector}
	}

	if d := c.indexed().deployments[w.Ref()]; w.Kind == "Deployment" && d != nil {
		isCurrent := d.Status.ObservedGeneration == d.Generation && d.Status.UpdatedReplicas == d.Status.Replicas
		if isCurrent && !d.Spec.Paused {
			// Otherwise the old pods count during a rollout, and all new ones can land on the other server.
			constraint := over(d.Spec.Selector)
			constraint.MatchLabelKeys = []string{apps.DefaultDeploymentUniqueLabelKey}
			return d.Spec.Template.Spec, constraint
		}
	}

	if s := c.indexed().statefulSets[w.Ref()]; w.Kind == "StatefulSet" && s != nil {
		isCurrent := s.Status.ObservedGeneration == s.Generation && s.Status.CurrentRevision == s.Status.UpdateRevision
		if isCurrent && s.Spec.UpdateStrategy.Type != apps.OnDeleteStatefulSetStrategyType {
			return s.Spec.Template.Spec, over(s.Spec.Selector)
		}
	}
	return core.PodSpec{}, nil
}

// hasPlacementRules reports whether a template asks to be spread already, or has rules that may prevent that.
func hasPlacementRules(spec core.PodSpec) bool {
	for _, c := range spec.TopologySpreadConstraints {
		if c.TopologyKey == core.LabelHostname || c.WhenUnsatisfiable == core.DoNotSchedule {
			return true
		}
	}

	a := spec.Affinity
	if a == nil {
		return false
	}
	attracted, repelled := new(core.PodAffinity), new(core.PodAntiAffinity) // charts often render empty ones
	if a.PodAffinity != nil {
		attracted = a.PodAffinity
	}
	if a.PodAntiAffinity != nil {
		repelled = a.PodAntiAffinity
	}
	return len(attracted.RequiredDuringSchedulingIgnoredDuringExecution) > 0 ||
		len(attracted.PreferredDuringSchedulingIgnoredDuringExecution) > 0 ||
		len(repelled.RequiredDuringSchedulingIgnoredDuringExecution) > 0
}

// isSpreadable reports whether a pod lacks only the constraint. An annotation can make it stateless, but
// doesn't let two servers mount its volume.
func (c *Cluster) isSpreadable(p *core.Pod) bool {
	kind, _ := c.Classify(p)
	hasOwnClaim := slices.ContainsFunc(p.Spec.Volumes, func(v core.Volume) bool {
		claim, _ := c.volumeOf(p, v)
		return claim != "" && !c.isShared(p, claim)
	})
	return kind == Stateless && !hasOwnClaim && !wantsSpread(p) && c.pinnedBecause(p, c.workloadOf(p)) == ""
}
