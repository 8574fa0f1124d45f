package longhorn

import (
	"context"
	"slices"
	"strings"

	"kineshim/workloads/kube"
	"kineshim/workloads/rules"
)

// strictLocal is the data locality with which Longhorn refuses a second replica.
const strictLocal = "strict-local"

type volume struct {
	Metadata metadata
	Spec     struct {
		NumberOfReplicas         int
		DataEngine, DataLocality string
		// These override the global settings, unless they are "ignored".
		ReplicaSoftAntiAffinity, OfflineRebuilding string
	}
	Status struct {
		KubernetesStatus struct{ Namespace, PVCName string }
	}
}

// String returns the volume's claim, or else its own name.
func (v volume) String() string {
	if claim := v.Status.KubernetesStatus; claim.PVCName != "" {
		return claim.Namespace + "/" + claim.PVCName
	}
	return v.Metadata.Name
}

// isV1 accepts an empty engine, which is the default.
func isV1(engine string) bool { return engine == "" || engine == "v1" }

// volumeRule is a problem that a volume may have.
type volumeRule struct {
	problem string
	has     func(volume) bool
	// advice precedes the commands that set field to value. There are none if field is "".
	advice, field string
	value         any
}

func volumeRules(count replicaCount, nodesOf map[string][]string) []volumeRule {
	const copyData = "copy the data to a new volume, of a class with two replicas and the v1 engine"
	isLocal := func(v volume) bool { return v.Spec.DataLocality == strictLocal }

	return []volumeRule{{
		problem: "use the v2 engine, which is untested with kineshim",
		has:     func(v volume) bool { return !isV1(v.Spec.DataEngine) },
		advice:  copyData,
	}, {
		problem: "are strict-local, so they are unavailable without their server",
		has:     isLocal,
		advice:  "unless the application replicates its own data, " + copyData,
	}, {
		problem: "ask for a single replica, or for more than there are nodes",
		has:     func(v volume) bool { return !isLocal(v) && !count.fits(v.Spec.NumberOfReplicas) },
		field:   "numberOfReplicas", value: wantedReplicas,
	}, {
		problem: "allow all their replicas on one node",
		has:     func(v volume) bool { return v.Spec.ReplicaSoftAntiAffinity == "enabled" },
		field:   "replicaSoftAntiAffinity", value: "disabled",
	}, {
		problem: "aren't rebuilt while they are detached",
		has:     func(v volume) bool { return v.Spec.OfflineRebuilding == "disabled" },
		field:   "offlineRebuilding", value: "ignored",
	}, {
		problem: "have replicas on only one node",
		has:     func(v volume) bool { return v.Spec.NumberOfReplicas > 1 && len(nodesOf[v.Metadata.Name]) == 1 },
		advice:  "make sure that another node has a schedulable disk in Longhorn. Then let Longhorn move a replica there:",
		field:   "replicaAutoBalance", value: "least-effort",
	}}
}

func (c *checker) checkVolumes(ctx context.Context, count replicaCount) error {
	all, err := kube.List[volume](ctx, c.client, volumes, kube.Selector{})
	if err != nil {
		return err
	}
	nodesOf, err := c.replicaNodes(ctx)
	if err != nil {
		return err
	}

	before := len(c.All)
	for _, rule := range volumeRules(count, nodesOf) {
		c.checkVolumeRule(rule, all)
	}
	if len(c.All) == before && len(all) > 0 {
		c.OK("all volumes use the v1 engine, and keep their replicas on different nodes")
	}
	return nil
}

func (c *checker) checkVolumeRule(rule volumeRule, all []volume) {
	var names, steps []string
	if rule.advice != "" {
		steps = append(steps, rule.advice)
	}

	for _, v := range all {
		if !rule.has(v) {
			continue
		}
		names = append(names, v.String())
		if rule.field != "" {
			patch := map[string]any{"spec": map[string]any{rule.field: rule.value}}
			steps = append(steps, patchCommand("volumes.longhorn.io", v.Metadata, patch))
		}
	}

	if len(names) > 0 {
		c.warn(strings.Join(steps, "\n"),
			"these volumes %s: %s", rule.problem, strings.Join(names, ", "))
	}
}

// replicaNodes returns the nodes that have a replica of each volume. Failed replicas count, because
// they are normal after a reboot, and the health report has them.
func (c *checker) replicaNodes(ctx context.Context) (map[string][]string, error) {
	all, err := kube.List[rules.Replica](ctx, c.client, replicas, kube.Selector{})
	if err != nil {
		return nil, err
	}

	nodesOf := map[string][]string{}
	for _, r := range all {
		volume, node := r.Spec.VolumeName, r.Spec.NodeID
		isPlaced := node != "" && r.Metadata.DeletionTimestamp == nil
		if isPlaced && !slices.Contains(nodesOf[volume], node) {
			nodesOf[volume] = append(nodesOf[volume], node)
		}
	}
	return nodesOf, nil
}
