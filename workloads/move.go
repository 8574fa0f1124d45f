package workloads

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	core "k8s.io/api/core/v1"
	discovery "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/internal/timers"
	"kineshim/workloads/kube"
	"kineshim/workloads/rules"
)

const (
	// drainLag is how long a pod keeps running after it has left its Services. kube-proxy updates its rules at
	// most once a second, Traefik every two, and many programs stop accepting connections at SIGTERM.
	// spreadLag replaces it when there is no hurry. Both must fit into the kubelet's cycle of ten seconds.
	drainLag, spreadLag = 2500 * time.Millisecond, 5 * time.Second
	// leaveTimeout limits the wait for that, and allows for one interruption by the kubelet.
	leaveTimeout = 15 * time.Second
	leaveEvery   = 500 * time.Millisecond
)

// mover evicts running pods.
type mover struct {
	*api
	purpose string
	lag     time.Duration
	// standing tells when the other server falls silent. A covered pod then stays, as it may be the last one.
	standing func() Standing
}

func (m *Manager) mover(a *api, purpose string, lag time.Duration) mover {
	return mover{api: a, purpose: purpose, lag: lag, standing: m.cfg.Standing}
}

// move deletes running pods. It returns a line for each that a disruption budget protects.
func (a mover) move(ctx context.Context, moves []rules.Move) (blocked []string, err error) {
	var mu sync.Mutex // guards blocked
	err = each(moves, func(m rules.Move) error {
		err := a.moveOne(ctx, m)
		if !apierrors.IsTooManyRequests(err) {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		blocked = append(blocked, fmt.Sprintf("a PodDisruptionBudget protects pod %s/%s", m.Pod.Namespace, m.Pod.Name))
		return nil
	})
	slices.Sort(blocked)
	return blocked, err
}

func (a mover) moveOne(ctx context.Context, m rules.Move) error {
	p := m.Pod
	samePod := metav1.NewUIDPreconditions(string(p.UID))
	if !m.Covered {
		return a.evict(ctx, p, samePod)
	}
	// A budget no longer protects a pod that isn't ready, so it is consulted first.
	err := a.requestEviction(ctx, p, metav1.DeleteOptions{DryRun: []string{metav1.DryRunAll}, Preconditions: samePod})
	if err != nil {
		return err
	}
	if err = a.evictIdle(ctx, p); apierrors.IsConflict(err) {
		err = a.evictIdle(ctx, p) // at once, because the kubelet's cycle has just begun
	}
	return err
}

// evictIdle evicts a pod that gets no requests. It returns a conflict if the kubelet has marked the pod as ready
// at the last moment.
func (a mover) evictIdle(ctx context.Context, p *core.Pod) error {
	out, err := a.takeOutOfServices(ctx, p)
	if out == nil {
		return err // the next step starts over
	}
	return a.evict(ctx, p, &metav1.Preconditions{UID: &p.UID, ResourceVersion: &out.ResourceVersion})
}

func (a mover) evict(ctx context.Context, p *core.Pod, only *metav1.Preconditions) error {
	err := a.requestEviction(ctx, p, metav1.DeleteOptions{Preconditions: only})
	return a.record(err, "v1", "Pod", p, change{"Evicted", "evicted the pod: " + a.purpose})
}

func (a mover) requestEviction(ctx context.Context, p *core.Pod, options metav1.DeleteOptions) error {
	return a.Create(ctx, kube.Pods.In(p.Namespace), p.Name+"/eviction", fields{
		"apiVersion": "policy/v1", "kind": "Eviction", "metadata": fields{"name": p.Name}, "deleteOptions": options,
	})
}

// takeOutOfServices returns the pod once it has been out of its Services for the lag, or else nil. Its
// kubelet marks it as ready again every ten seconds, and an attempt right after that has the time.
func (a mover) takeOutOfServices(ctx context.Context, p *core.Pod) (*core.Pod, error) {
	var outSince time.Time
	for began := time.Now(); time.Since(began) < leaveTimeout; timers.Sleep(ctx, leaveEvery) {
		now, err := kube.Get[core.Pod](ctx, a.Client, kube.Pods.In(p.Namespace), p.Name)
		switch {
		case err != nil || a.standing().PeerHeard.IsZero():
			return nil, err
		case rules.PodReady(now):
			outSince = time.Time{}
			err = a.markUnready(ctx, p, change{"Moving", "took the pod out of its Services: " + a.purpose})
		case outSince.IsZero():
			var all []discovery.EndpointSlice
			err = list(ctx, a.api, endpoints.In(p.Namespace), &all)()
			if !rules.InService(p, all) {
				outSince = time.Now()
			}
		case time.Since(outSince) >= a.lag:
			return now, nil
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, nil
}
