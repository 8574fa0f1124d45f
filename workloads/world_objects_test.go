package workloads

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	apps "k8s.io/api/apps/v1"
	coordination "k8s.io/api/coordination/v1"
	core "k8s.io/api/core/v1"
	discovery "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"kineshim/workloads/rules"
)

// app is a workload. Only the checks see its kind: the manager has to derive that from the pods.
type app struct {
	name, controller string
	kind             rules.Kind
	replicas         int
	spec             core.PodSpec
	// annotated means that its pods name their kind.
	annotated bool
	// recreate is a Deployment's strategy.
	recreate bool
	// landsOn is the scheduler's choice, for reasons that its pods don't show; "": either Node.
	landsOn  string
	services []*service
}

var (
	web = exposed(&app{name: "web", controller: "Deployment", kind: rules.Stateless, replicas: 2, spec: core.PodSpec{
		TopologySpreadConstraints: []core.TopologySpreadConstraint{
			{TopologyKey: core.LabelHostname, LabelSelector: &metav1.LabelSelector{}},
		},
	}})
	db      = exposed(&app{name: "db", controller: "StatefulSet", kind: rules.Exclusive, replicas: 1})
	printer = exposed(&app{name: "printer", controller: "ReplicaSet", kind: rules.Pinned, replicas: 1,
		spec: core.PodSpec{NodeSelector: map[string]string{core.LabelHostname: "node2"}}})
	// allApps are installed in every world.
	allApps = []*app{web, db, printer}

	till    = &app{name: "till", controller: "ReplicaSet", kind: rules.Stateless, replicas: 1}
	ledger  = &app{name: "ledger", controller: "ReplicaSet", kind: rules.Exclusive, replicas: 1, annotated: true}
	dns     = &app{name: "dns", controller: "DaemonSet", kind: rules.Pinned, replicas: 2}
	scanner = &app{name: "scanner", kind: rules.Pinned, replicas: 1}
	// everyKind has those too that a test must install.
	everyKind = []*app{web, db, printer, till, ledger, dns, scanner}
)

type pod struct {
	core.Pod
	app *app
	// servedAt is when it was last among the endpoints.
	servedAt time.Time
	// startedAt is when its containers last started, and works whether they then passed their last probe.
	startedAt time.Time
	works     bool
}

// objects are what Kubernetes stores, apart from the machines' Nodes.
type objects struct {
	endpointState
	revision        int
	apps            []*app
	pods            []*pod
	lease           *coordination.Lease
	claims, volumes []metav1.Object
	// volumesOn is the Node that has the volumes.
	volumesOn string
	// catalog is in the datastore. It is nil without backups of volumes.
	catalog atomic.Pointer[Catalog]
}

func (w *world) createObjects() {
	w.install(allApps...)
	w.lease = &coordination.Lease{
		Namespace: metav1.NamespaceSystem, Name: "kube-controller-manager",
		Spec: coordination.LeaseSpec{HolderIdentity: new("node2_1")},
	}
	w.readyAt = map[placement]time.Time{}
	w.apiEndpoints = &discovery.EndpointSlice{
		Namespace: metav1.NamespaceDefault, Name: "kubernetes",
		Ports: []discovery.EndpointPort{{Port: new(int32(6443))}},
	}
	for _, m := range w.machines() {
		m.node = &core.Node{
			Name: m.name, Labels: map[string]string{core.LabelHostname: m.name},
			Status: core.NodeStatus{Addresses: []core.NodeAddress{{Type: core.NodeInternalIP, Address: m.address}}},
		}
		m.heartbeat = time.Now()
		m.setReadiness(core.ConditionTrue)
	}
}

func (w *world) list(resource string) (all []metav1.Object) {
	switch resource {
	case "nodes":
		all = append(all, w.node1.node, w.node2.node)
	case "pods":
		for _, p := range w.pods {
			all = append(all, p)
		}
	case "leases":
		all = append(all, w.lease)
	case "endpointslices":
		all = append(all, w.apiEndpoints)
		for _, s := range w.slices {
			all = append(all, s)
		}
	case "persistentvolumeclaims":
		return w.claims
	case "persistentvolumes":
		return w.volumes
	case "deployments":
		for _, a := range w.apps {
			if a.controller == "Deployment" {
				all = append(all, a.deployment())
			}
		}
	case "namespaces":
		all = append(all, &core.Namespace{Name: metav1.NamespaceDefault,
			Annotations: map[string]string{"kineshim/recover": w.namespaceSays}})
	case "statefulsets":
	default:
		w.t.Errorf("the fake API server has no %s", resource)
	}
	return all
}

func (a *app) deployment() *apps.Deployment {
	d := &apps.Deployment{Namespace: metav1.NamespaceDefault, Name: a.name}
	d.Spec.Replicas = new(int32(a.replicas))
	if a.recreate {
		d.Spec.Strategy.Type = apps.RecreateDeploymentStrategyType
	}
	return d
}

func (w *world) find(resource, name string) metav1.Object {
	for _, object := range w.list(resource) {
		if object.GetName() == name {
			return object
		}
	}
	return nil
}

func (w *world) pod(name string) *pod { return w.find("pods", name).(*pod) }

// touch gives a changed object a new version.
func (w *world) touch(object metav1.Object) {
	w.revision++
	object.SetResourceVersion(fmt.Sprint(w.revision))
}

func (w *world) install(apps ...*app) {
	for _, a := range apps {
		if !slices.Contains(w.apps, a) {
			w.apps = append(w.apps, a)
		}
	}
}

// uninstall deletes the app, and stops its pods at once.
func (w *world) uninstall(a *app) {
	w.apps = slices.DeleteFunc(w.apps, func(other *app) bool { return other == a })
	w.pods = slices.DeleteFunc(w.pods, func(p *pod) bool { return p.app == a })
	for _, m := range w.machines() {
		maps.DeleteFunc(m.containers, func(_ types.UID, running *app) bool { return running == a })
	}
}

func (w *world) createPod(a *app) {
	p := &pod{app: a}
	w.touch(p)
	p.Namespace = metav1.NamespaceDefault
	p.Name = a.name + "-" + p.ResourceVersion
	p.UID = types.UID(p.Name)
	if a.controller == "StatefulSet" {
		p.Name = w.freeOrdinal(a)
	}
	p.CreationTimestamp = metav1.Now()
	switch a.controller {
	case "":
		p.Name = a.name
	case "Deployment":
		p.Labels = map[string]string{apps.DefaultDeploymentUniqueLabelKey: "v1"}
		p.OwnerReferences = []metav1.OwnerReference{{Kind: "ReplicaSet", Name: a.name + "-v1", Controller: new(true)}}
	default:
		p.OwnerReferences = []metav1.OwnerReference{{Kind: a.controller, Name: a.name, Controller: new(true)}}
	}
	if a.annotated {
		p.Annotations = map[string]string{rules.KindAnnotation: string(a.kind)}
	}
	p.Spec = a.spec
	w.pods = append(w.pods, p)
}

func (w *world) freeOrdinal(a *app) string {
	for i := 0; ; i++ {
		if name := fmt.Sprint(a.name, "-", i); w.find("pods", name) == nil {
			return name
		}
	}
}

func (w *world) removePod(p *pod) {
	w.pods = slices.DeleteFunc(w.pods, func(other *pod) bool { return other == p })
}

func (w *world) countPods(matches func(*pod) bool) (n int) {
	for _, p := range w.pods {
		if matches(p) {
			n++
		}
	}
	return n
}

func (w *world) loadCatalog(context.Context) (Catalog, error) {
	if catalog := w.catalog.Load(); catalog != nil {
		return *catalog, nil
	}
	return nil, nil
}
