package workloads

import (
	"reflect"
	"slices"
	"strings"
	"time"

	core "k8s.io/api/core/v1"
	discovery "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/workloads/rules"
)

// These are Kubernetes' defaults.
const (
	// leaseDuration is how long a candidate waits for a leader of the controllers.
	leaseDuration = 15 * time.Second
	// registerEvery is how often an API server renews its key, and registrationTTL how long that lasts.
	registerEvery, registrationTTL = 10 * time.Second, 15 * time.Second
)

// service selects the pods of the apps that name it.
type service struct {
	name     string
	headless bool
	// onlyOn limits it to the pods on one Node, as a label for the active replica would; "": no limit.
	onlyOn string
	// split gives each endpoint its own EndpointSlice.
	split bool
}

// exposed adds a Service with the app's name.
func exposed(a *app) *app {
	a.services = append(a.services, &service{name: a.name})
	return a
}

func (p *pod) services() []*service {
	return slices.DeleteFunc(slices.Clone(p.app.services), func(s *service) bool {
		return p.Spec.NodeName == "" || s.onlyOn != "" && s.onlyOn != p.Spec.NodeName
	})
}

type placement struct {
	service *service
	node    string
}

// endpointState is what Kubernetes knows about Services.
type endpointState struct {
	// apiEndpoints are those of the Service kubernetes, and slices those of all others.
	apiEndpoints *discovery.EndpointSlice
	slices       []*discovery.EndpointSlice
	// renewedAt is when the leader of the controllers last renewed its lease.
	renewedAt time.Time
	// readyAt is when a Service last had a ready pod on a Node.
	readyAt map[placement]time.Time
}

// leader returns nil if the lease was released.
func (w *world) leader() *machine {
	name, _, _ := strings.Cut(*w.lease.Spec.HolderIdentity, "_")
	return w.machine(name)
}

// electLeader reports whether the controllers have a leader that works. Only the EndpointSlices wait for one.
func (w *world) electLeader() bool {
	leader := w.leader()
	if leader != nil && leader.hasAPI() {
		w.renewedAt = time.Now()
		return true
	}
	if leader != nil && time.Since(w.renewedAt) < leaseDuration {
		return false
	}

	leader = w.machines()[slices.IndexFunc(w.machines(), (*machine).hasAPI)]
	w.logf("%s leads the controllers", leader.name)
	w.lease.Spec.HolderIdentity = new(leader.name + "_1")
	w.renewedAt = time.Now()
	w.touch(w.lease)
	return true
}

// updateEndpoints computes the slices from the pods alone. Like the real controller, it undoes anyone else's
// change within a second.
func (w *world) updateEndpoints() {
	var wanted []*discovery.EndpointSlice
	for _, p := range w.pods {
		for _, s := range p.services() {
			slice := s.sliceFor(p)
			if i := slices.IndexFunc(wanted, hasName(slice.Name)); i >= 0 {
				slice = wanted[i]
			} else {
				wanted = append(wanted, slice)
			}
			slice.Endpoints = append(slice.Endpoints, p.endpoint())
		}
	}

	for _, slice := range wanted {
		i := slices.IndexFunc(w.slices, hasName(slice.Name))
		if i >= 0 && reflect.DeepEqual(w.slices[i].Endpoints, slice.Endpoints) {
			slice.ResourceVersion = w.slices[i].ResourceVersion
		} else {
			w.touch(slice)
		}
	}
	w.slices = wanted
}

func hasName(name string) func(*discovery.EndpointSlice) bool {
	return func(s *discovery.EndpointSlice) bool { return s.Name == name }
}

func (s *service) sliceFor(p *pod) *discovery.EndpointSlice {
	slice := &discovery.EndpointSlice{AddressType: discovery.AddressTypeIPv4,
		Namespace: metav1.NamespaceDefault, Name: s.name + "-slice", Labels: map[string]string{
			discovery.LabelManagedBy: "endpointslice-controller.k8s.io", discovery.LabelServiceName: s.name,
		}}
	if s.split {
		slice.Name += "-" + p.Name
	}
	if s.headless {
		slice.Labels[core.IsHeadlessService] = ""
	}
	return slice
}

func (p *pod) endpoint() discovery.Endpoint {
	serving, terminating := rules.PodReady(&p.Pod), p.DeletionTimestamp != nil
	return discovery.Endpoint{
		NodeName:  new(p.Spec.NodeName),
		TargetRef: &core.ObjectReference{Kind: "Pod", Namespace: p.Namespace, Name: p.Name, UID: p.UID},
		Conditions: discovery.EndpointConditions{
			Ready: new(serving && !terminating), Serving: &serving, Terminating: &terminating,
		},
	}
}

func (w *world) recordEndpoints() {
	for _, p := range w.pods {
		if w.isEndpoint(p) {
			p.servedAt = time.Now()
		}
		for _, s := range p.services() {
			if rules.PodReady(&p.Pod) && p.DeletionTimestamp == nil {
				w.readyAt[placement{s, p.Spec.NodeName}] = time.Now()
			}
		}
	}
}

func hasReady(s *discovery.EndpointSlice, p *pod) bool {
	return slices.ContainsFunc(s.Endpoints, func(e discovery.Endpoint) bool {
		return e.TargetRef != nil && e.TargetRef.UID == p.UID && *e.Conditions.Ready
	})
}

// isEndpoint reports whether any Service sends requests to the pod.
func (w *world) isEndpoint(p *pod) bool {
	return slices.ContainsFunc(w.slices, func(s *discovery.EndpointSlice) bool { return hasReady(s, p) })
}

// sendsTo reports whether this Service does.
func (w *world) sendsTo(s *service, p *pod) bool {
	return slices.ContainsFunc(w.slices, func(slice *discovery.EndpointSlice) bool {
		return slice.Labels[discovery.LabelServiceName] == s.name && hasReady(slice, p)
	})
}

// registered reports whether its API server has a key in the datastore. One that stops deletes its key.
func (m *machine) registered() bool { return !m.k3sDown && time.Now().Before(m.registeredUntil) }

// registerAPIServer renews the machine's key, and makes all keys the endpoints of the Service kubernetes.
func (m *machine) registerAPIServer() {
	if m.k3sDown {
		m.reconciledAt = time.Time{}
	}
	if !m.hasAPI() || time.Since(m.reconciledAt) < registerEvery {
		return
	}
	m.reconciledAt = time.Now()
	m.registeredUntil = time.Now().Add(registrationTTL)

	var wanted []discovery.Endpoint
	for _, server := range m.w.machines() {
		if server.registered() {
			wanted = append(wanted, discovery.Endpoint{
				Addresses: []string{server.address}, Conditions: discovery.EndpointConditions{Ready: new(true)},
			})
		}
	}
	if slice := m.w.apiEndpoints; !reflect.DeepEqual(slice.Endpoints, wanted) {
		slice.Endpoints = wanted
		m.w.touch(slice)
	}
}

func (m *machine) isAPIEndpoint() bool {
	return slices.ContainsFunc(m.w.apiEndpoints.Endpoints, func(e discovery.Endpoint) bool {
		return e.Addresses[0] == m.address
	})
}
