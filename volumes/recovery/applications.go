package recovery

import (
	"maps"
	"slices"

	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/volumes"
)

// instanceLabel is the same on all pods of a Helm release.
const instanceLabel = "app.kubernetes.io/instance"

// application has claims of the other server that are recovered together or not at all.
type application struct {
	claims []volumes.Volume
	// parts has the same claims, grouped by the pods that they share. Each part has its own pause.
	parts [][]volumes.Volume
	// bystanders are the claims of its other pods that haven't opted in.
	bystanders []volumes.Volume
	// outgrown means that its recovery has begun without some claims that now belong to it.
	outgrown bool
}

// applications returns those that have opted in, or whose recovery has begun.
func (f facts) applications() (all []application) {
	theirs := slices.DeleteFunc(slices.Clone(f.volumes), func(v volumes.Volume) bool { return !f.isTheirs(v) })
	pods := owners(f.cluster, theirs)

	var byPod [][]string
	for _, pod := range pods {
		byPod = append(byPod, volumes.ClaimsOf(pod))
	}

	// A recovery deletes the pods, so its journals keep the claims together.
	inseparable := append(slices.Clone(byPod), f.planned)
	for _, v := range f.volumes {
		inseparable = append(inseparable, f.journals[v.UID].Application)
	}

	wanted, others := f.splitByOptIn(theirs, inseparable)
	byInstance := claimsByInstance(pods)

	for _, claims := range volumes.Applications(wanted, slices.Concat(inseparable, byInstance)) {
		bystanders := siblingsOf(claims, others, byInstance)

		// Once a PV is deleted, a recovery is finished without another check. So no claim may join it
		// later, or it could be rolled back in spite of an obstacle, or after its server's return.
		groups := [][]volumes.Volume{claims}
		if f.hasBegun(claims) {
			groups = slices.DeleteFunc(volumes.Applications(claims, inseparable), func(group []volumes.Volume) bool {
				return !f.hasBegun(group)
			})
		}

		for _, group := range groups {
			all = append(all, application{claims: group, parts: volumes.Applications(group, byPod),
				bystanders: bystanders, outgrown: len(group) < len(claims)})
		}
	}
	return all
}

func (f facts) hasBegun(claims []volumes.Volume) bool {
	return slices.ContainsFunc(claims, f.isRecovering)
}

// splitByOptIn divides the other server's claims. A claim is wanted if it is inseparable from one
// that is.
func (f facts) splitByOptIn(theirs []volumes.Volume, inseparable [][]string) (wanted, others []volumes.Volume) {
	isWanted := map[string]bool{}
	for _, group := range volumes.Applications(theirs, inseparable) {
		optedIn := slices.ContainsFunc(group, volumes.Volume.WantsRecovery)
		for _, v := range group {
			isWanted[v.UID] = optedIn || f.hasBegun(group)
		}
	}

	for _, v := range theirs {
		if isWanted[v.UID] {
			wanted = append(wanted, v)
		} else {
			others = append(others, v)
		}
	}
	return wanted, others
}

// isTheirs reports whether a claim is on the other server, or on its way from there, and outlives
// its pod.
func (f facts) isTheirs(v volumes.Volume) bool {
	owner := metav1.GetControllerOf(v.PVC)
	ephemeral := owner != nil && owner.Kind == "Pod"
	if ephemeral || v.PVC.DeletionTimestamp != nil {
		return false
	}

	leaving := v.PV == nil && f.journals[v.UID].From == f.other.Name
	return v.Server == f.other.Name || leaving || f.isRecovering(v)
}

// leftBehind returns the other server's claims that haven't opted in, and share an instance with one
// of the recovered claims.
func (f facts) leftBehind(recovered []volumes.Volume) []volumes.Volume {
	others := slices.DeleteFunc(slices.Clone(f.volumes), func(v volumes.Volume) bool {
		return !f.isTheirs(v) || v.WantsRecovery()
	})
	if len(others) == 0 {
		return nil
	}
	return siblingsOf(recovered, others, claimsByInstance(owners(f.cluster, f.volumes)))
}

// claimsByInstance returns the claims of each set of pods that share a namespace and an
// instanceLabel.
func claimsByInstance(pods []core.Pod) [][]string {
	claims := map[string][]string{}
	for _, pod := range pods {
		if instance := pod.Labels[instanceLabel]; instance != "" {
			key := pod.Namespace + "/" + instance
			claims[key] = append(claims[key], volumes.ClaimsOf(pod)...)
		}
	}
	return slices.Collect(maps.Values(claims))
}

// siblingsOf returns those of others that share an instance with one of the claims.
func siblingsOf(claims, others []volumes.Volume, byInstance [][]string) []volumes.Volume {
	var related []string
	for _, refs := range byInstance {
		if slices.ContainsFunc(claims, func(v volumes.Volume) bool { return slices.Contains(refs, v.Ref()) }) {
			related = append(related, refs...)
		}
	}
	return slices.DeleteFunc(slices.Clone(others), func(v volumes.Volume) bool {
		return !slices.Contains(related, v.Ref())
	})
}
