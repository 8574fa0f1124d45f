package kubecheck

import (
	"context"
	"errors"
	"io/fs"

	"kineshim/doctor/finding"
	"kineshim/internal/health"
	"kineshim/workloads/hold"
	"kineshim/workloads/kubeconfig"
)

// holdRemedy has the steps for a pod whose patch was refused.
const holdRemedy = "if an admission policy refuses the patch, let it allow changes to a pod's tolerationSeconds\n" +
	"or set the limits in the pod template: see docs/reference/moving-pods.md#held-pods"

// HoldPods keeps Kubernetes from replacing pods that write files, and returns the failures. Unlike a check, it
// changes the cluster, so only kineshim-checks runs it.
func (s Server) HoldPods(ctx context.Context) []finding.Finding {
	if !s.storesK3s() {
		return nil
	}
	admin, adminErr := kubeconfig.K3sClient(s.Root)
	if errors.Is(adminErr, fs.ErrNotExist) { // k3s has never started here
		return nil
	}

	f := finding.Group{Check: HoldCheck}
	unsure := func(err error) []finding.Finding {
		f.Unsure("systemctl status k3s", "can't hold the pods that write files: %v", err)
		return f.All
	}
	switch enabled, err := s.podsMove(ctx); {
	case err != nil:
		return unsure(err)
	case enabled && adminErr != nil:
		return unsure(adminErr)
	case adminErr != nil:
		return nil
	case !enabled:
		// A run may have overlapped with shimctl workloads disable. That command reports a failure itself, and
		// the status says nothing about pods from then on.
		_ = hold.Release(ctx, admin)
		return nil
	}

	refusals, err := hold.Apply(ctx, admin)
	if err != nil {
		return unsure(err)
	}
	for _, r := range refusals {
		f.Warn(holdRemedy, "can't change the tolerations of pod %s: %v", r.Pod, r.Err)
		f.Violates(health.PodsNotHeld)
	}
	return f.All
}
