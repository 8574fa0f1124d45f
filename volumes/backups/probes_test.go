package backups

import (
	"math/rand/v2"
	"testing"
	"time"

	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/volumes/freezer"
)

// The model of the kubelet fails each probe that starts and times out within one pause.
func TestToleranceOf_RepeatedPausesRestartNoContainer(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	for range 2000 {
		var pod core.Pod
		for range 1 + random.IntN(3) {
			pod.Spec.Containers = append(pod.Spec.Containers, core.Container{LivenessProbe: &core.Probe{
				PeriodSeconds: 1 + random.Int32N(12), TimeoutSeconds: 1 + random.Int32N(5), FailureThreshold: 1 + random.Int32N(4),
			}})
		}
		tolerance := toleranceOf([]core.Pod{pod}, time.Now())
		pause := min(tolerance.Limit, freezer.Limit)

		for _, c := range pod.Spec.Containers {
			probe := c.LivenessProbe
			period := seconds(probe.PeriodSeconds)
			var failures int32
			for at := time.Duration(random.Int64N(int64(period))); at < 5*time.Minute; at += period {
				failures++
				if at%(pause+tolerance.Rest)+seconds(probe.TimeoutSeconds) > pause {
					failures = 0
				}
				if failures == probe.FailureThreshold {
					t.Fatalf("%+v restarts a container with %v", tolerance, probe)
				}
			}
		}
	}
}

func TestToleranceOf_StartupProbeCountsUntilStarted(t *testing.T) {
	now := time.Now()
	started := false
	var pod core.Pod
	pod.Spec.InitContainers = []core.Container{{LivenessProbe: &core.Probe{}, StartupProbe: &core.Probe{}}}
	pod.Status.InitContainerStatuses = []core.ContainerStatus{{Started: &started, State: core.ContainerState{
		Running: &core.ContainerStateRunning{StartedAt: metav1.NewTime(now.Add(-17 * time.Second))},
	}}}

	if got := toleranceOf([]core.Pod{pod}, now).Limit; got != 3*time.Second {
		t.Errorf("with 4s left to start: got %s, want 3s", got)
	}
	started = true
	if got := toleranceOf([]core.Pod{pod}, now).Limit; got < freezer.Limit {
		t.Errorf("with the default liveness probe: got %s, want at least %s", got, freezer.Limit)
	}
}
