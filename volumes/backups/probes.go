package backups

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	core "k8s.io/api/core/v1"

	"kineshim/volumes"
	"kineshim/volumes/capture"
)

// minPause applies to a container whose startup probe has run out, or whose status is stale.
const minPause = 100 * time.Millisecond

// toleranceOf returns the pauses that get none of the pods' containers restarted.
func toleranceOf(pods []core.Pod, now time.Time) (t capture.Tolerance) {
	for _, pod := range pods {
		if volumes.Finished(pod) {
			continue
		}
		statuses := map[string]core.ContainerStatus{}
		for _, status := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
			statuses[status.Name] = status
		}

		for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
			name := fmt.Sprintf("probe of container %s in pod %s", c.Name, pod.Name)
			if c.LivenessProbe != nil {
				tighten(&t, c.LivenessProbe, "the liveness "+name, 0)
			}

			status := statuses[c.Name]
			hasStarted := status.Started != nil && *status.Started
			if c.StartupProbe == nil || hasStarted {
				continue
			}
			var failingFor time.Duration
			if running := status.State.Running; running != nil {
				failingFor = max(0, now.Sub(running.StartedAt.Time)-seconds(c.StartupProbe.InitialDelaySeconds))
			}
			tighten(&t, c.StartupProbe, "the startup "+name, failingFor)
		}
	}
	return t
}

// tighten makes t safe for another probe. Unset fields have Kubernetes' defaults.
func tighten(t *capture.Tolerance, probe *core.Probe, name string, failingFor time.Duration) {
	period := seconds(cmp.Or(probe.PeriodSeconds, 10))
	timeout := seconds(cmp.Or(probe.TimeoutSeconds, 1))
	failures := time.Duration(min(cmp.Or(probe.FailureThreshold, 3), 10_000)) // more could overflow

	// At worst, the first probe starts with the pause, and the last one's timeout restarts the
	// container. The pause leaves 25% of that time for the thaw and the application's answer.
	fatal := (failures-1)*period + timeout - failingFor
	if limit := max(fatal/4*3, minPause); t.Limit == 0 || limit < t.Limit {
		t.Limit = limit
		t.Probe = name
	}

	if t.Unnoticed == 0 || timeout/2 < t.Unnoticed {
		t.Unnoticed = timeout / 2
	}
	t.Rest = max(t.Rest, period+timeout)
}

// seconds converts a probe's field. It returns at most a day, so that products don't overflow.
func seconds(n int32) time.Duration { return min(time.Duration(n)*time.Second, 24*time.Hour) }
