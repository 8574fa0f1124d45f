package workloads

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	core "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"kineshim/workloads/identity"
	"kineshim/workloads/kube"
	"kineshim/workloads/rules"
)

const (
	// concurrency limits the requests that are sent at once.
	concurrency = 16
	// nodeAttempts limits how often a change to a Node is repeated after a conflict.
	nodeAttempts = 5
)

var (
	claims            = kube.Resource{API: "/api/v1", Plural: "persistentvolumeclaims"}
	persistentVolumes = kube.Resource{API: "/api/v1", Plural: "persistentvolumes"}
	events            = kube.Resource{API: "/api/v1", Plural: "events"}
	statefulSets      = kube.Resource{API: "/apis/apps/v1", Plural: "statefulsets"}
	leases            = kube.Resource{API: "/apis/coordination.k8s.io/v1", Plural: "leases",
		Namespace: metav1.NamespaceSystem}
	replicas  = kube.Resource{API: "/apis/longhorn.io/v1beta2", Plural: "replicas"}
	endpoints = kube.Resource{API: "/apis/discovery.k8s.io/v1", Plural: "endpointslices"}
)

// fields is a part of a patch.
type fields = map[string]any

// api reads and changes Kubernetes' objects. Each change is logged, and recorded as an Event.
type api struct {
	*kube.Client
	self string
	log  *slog.Logger

	mu sync.Mutex // guards events
	// events wait for flush, so that they don't delay the changes.
	events []core.Event
}

func (m *Manager) newAPI(encodedIdentity []byte) (*api, error) {
	id, err := identity.Decode(encodedIdentity)
	if err != nil {
		return nil, err
	}
	client, err := m.sys.client(id)
	return &api{Client: client, self: m.cfg.Self, log: m.cfg.Log}, err
}

// scope is how much of the cluster a snapshot has.
type scope int

const (
	withNodes scope = iota
	withPods
	withEverything
)

func (a *api) snapshot(ctx context.Context, s scope) (*rules.Cluster, error) {
	var c rules.Cluster
	g, ctx := errgroup.WithContext(ctx)
	g.Go(list(ctx, a, kube.Nodes, &c.Nodes))
	if s >= withPods {
		g.Go(list(ctx, a, kube.Pods, &c.Pods))
		g.Go(list(ctx, a, claims, &c.Claims))
		g.Go(list(ctx, a, persistentVolumes, &c.Volumes))
		g.Go(list(ctx, a, kube.Deployments, &c.Deployments))
		g.Go(list(ctx, a, statefulSets, &c.StatefulSets))
	}
	if s >= withEverything {
		g.Go(list(ctx, a, leases, &c.Leases))
		g.Go(list(ctx, a, endpoints, &c.Slices))
	}
	err := g.Wait()
	if s >= withPods && c.Pods == nil { // nil means that they weren't listed
		c.Pods = []core.Pod{}
	}
	return &c, err
}

// addReplicas adds Longhorn's replicas to a snapshot, if it needs them. They aren't part of every snapshot,
// because a rescue must not wait for them.
func (a *api) addReplicas(ctx context.Context, c *rules.Cluster) (err error) {
	if !c.UsesLonghorn() {
		return nil
	}
	if c.Volumes == nil {
		err = list(ctx, a, persistentVolumes, &c.Volumes)()
	}
	if err == nil {
		err = list(ctx, a, replicas, &c.Replicas)()
	}
	if c.ReplicasKnown = err == nil || apierrors.IsNotFound(err); c.ReplicasKnown { // or it was uninstalled
		return nil
	}
	if apierrors.IsForbidden(err) {
		return errors.New("kineshim may not read Longhorn's replicas: run sudo shimctl workloads enable")
	}
	return err
}

// addNamespaces adds them to a snapshot with claims, if it can. A service account that 0.7.0 has created may not
// list them. That only costs a hint while a forecast is missing, since root's job decides about recoveries.
func (a *api) addNamespaces(ctx context.Context, c *rules.Cluster) {
	if len(c.Claims) == 0 {
		return
	}
	if err := list(ctx, a, kube.Namespaces, &c.Namespaces)(); err != nil {
		a.log.Debug("can't read the Namespaces' defaults for automatic recovery", "error", err)
	}
}

func list[T any](ctx context.Context, a *api, r kube.Resource, into *[]T) func() error {
	return func() (err error) {
		*into, err = kube.List[T](ctx, a.Client, r, kube.Selector{})
		return err
	}
}

// each calls f for all items concurrently. An object that has gone or changed is no error: the next
// pass sees it as it is.
func each[T any](items []T, f func(T) error) error {
	var g errgroup.Group
	g.SetLimit(concurrency)
	for _, item := range items {
		g.Go(func() error {
			if err := f(item); !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
				return err
			}
			return nil
		})
	}
	return g.Wait()
}

// change is the text of an Event.
type change struct{ reason, message string }

// updateNode applies edit to the current Node, and stores its annotations, taints and cordon if they
// have changed.
func (a *api) updateNode(ctx context.Context, name string, c change, edit func(*core.Node)) (err error) {
	for range nodeAttempts {
		var old *core.Node
		if old, err = kube.Get[core.Node](ctx, a.Client, kube.Nodes, name); err != nil {
			return err
		}
		n := old.DeepCopy()
		if n.Annotations == nil {
			n.Annotations = map[string]string{}
		}
		if edit(n); maps.Equal(n.Annotations, old.Annotations) && reflect.DeepEqual(n.Spec, old.Spec) {
			return nil
		}
		annotations := fields{}
		for key := range old.Annotations {
			annotations[key] = nil
		}
		for key, value := range n.Annotations {
			annotations[key] = value
		}
		err = a.Patch(ctx, kube.Nodes, name, types.MergePatchType, fields{
			"metadata": fields{"resourceVersion": n.ResourceVersion, "annotations": annotations},
			"spec":     fields{"taints": n.Spec.Taints, "unschedulable": n.Spec.Unschedulable},
		})
		if !apierrors.IsConflict(err) {
			return a.record(err, "v1", "Node", n, c)
		}
	}
	return err
}

// markUnready takes a pod out of its Services. A kubelet that is running undoes it within 10 s.
func (a *api) markUnready(ctx context.Context, p *core.Pod, c change) error {
	return a.record(a.Patch(ctx, kube.Pods.In(p.Namespace), p.Name+"/status", types.StrategicMergePatchType, fields{
		"metadata": fields{"uid": p.UID},
		"status": fields{"conditions": []fields{{
			"type": core.PodReady, "status": core.ConditionFalse, "lastTransitionTime": metav1.Now(),
		}}},
	}), "v1", "Pod", p, c)
}

// deletePod never deletes a successor with the same name. A nil grace period is the pod's own.
func (a *api) deletePod(ctx context.Context, p *core.Pod, graceSeconds *int64, c change) error {
	return a.record(a.Delete(ctx, kube.Pods.In(p.Namespace), p.Name, metav1.DeleteOptions{
		GracePeriodSeconds: graceSeconds, Preconditions: metav1.NewUIDPreconditions(string(p.UID)),
	}), "v1", "Pod", p, c)
}

// record logs a change and queues its Event, unless it has failed. It returns err.
func (a *api) record(err error, apiVersion, kind string, o metav1.Object, c change) error {
	if err != nil {
		return err
	}
	a.log.Info(c.message, "reason", c.reason, "kind", kind, "namespace", o.GetNamespace(), "name", o.GetName())
	now := metav1.Now()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.events = append(a.events, core.Event{
		GenerateName: "kineshim-", Namespace: o.GetNamespace(),
		InvolvedObject: core.ObjectReference{
			APIVersion: apiVersion, Kind: kind, Namespace: o.GetNamespace(), Name: o.GetName(), UID: o.GetUID(),
		},
		Type: core.EventTypeNormal, Reason: c.reason, Message: c.message, Count: 1, FirstTimestamp: now, LastTimestamp: now,
		Source: core.EventSource{Component: "kineshim", Host: a.self},
	})
	return nil
}

// flush creates the queued Events. The log has those that fail.
func (a *api) flush(ctx context.Context) {
	a.mu.Lock()
	queued := slices.Clip(a.events)
	a.events = nil
	a.mu.Unlock()
	err := each(queued, func(e core.Event) error {
		if e.Namespace == "" {
			e.Namespace = metav1.NamespaceDefault // where Kubernetes has the Events of Nodes
		}
		return a.Create(ctx, events.In(e.Namespace), "", e)
	})
	if err != nil && !errors.Is(err, context.Canceled) {
		a.log.Warn("can't record an Event", "error", err)
	}
}

func timestamp() string { return time.Now().UTC().Format(time.RFC3339) }

func changef(reason, format string, args ...any) change {
	return change{reason, fmt.Sprintf(format, args...)}
}
