package rules

import (
	"net/netip"
	"slices"

	core "k8s.io/api/core/v1"
	discovery "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"
)

// sliceController manages the slices of Services with a selector, and undoes any edit of them.
const sliceController = "endpointslice-controller.k8s.io"

// Withdrawal takes a machine's pods and its API server out of their Services, in this order.
type Withdrawal struct {
	// APIServers are addresses whose registration is deleted from the datastore.
	APIServers []string
	// Unready are marked as not ready. Kubernetes does that only if it has set the Node's condition
	// itself.
	Unready []*core.Pod
	// Slices have new endpoints. Kubernetes would compute the same, once it has a leader again.
	Slices []*discovery.EndpointSlice
	// Dead are the API server's addresses, whose connections are reset in each pass.
	Dead []netip.AddrPort
}

// Withdraw returns what remains to be done about a machine that is silent, but not lost yet. All of
// it undoes itself if the machine returns, and each Service keeps a ready endpoint.
//
// registered means that API servers register in the datastore. Otherwise nothing would repair their
// EndpointSlice.
func (c *Cluster) Withdraw(node *core.Node, registered bool) (w Withdrawal) {
	replicas := c.redundantReplicas(node)
	for _, p := range replicas {
		if PodReady(p) {
			w.Unready = append(w.Unready, p)
		}
	}

	if registered {
		c.withdrawAPIServer(&w, node)
	}
	c.withdrawEndpoints(&w, replicas)
	return w
}

// redundantReplicas returns the Node's stateless pods of Deployments that are in a Service, and that
// all their Services can do without. It includes those that are no longer ready, because the edit
// of their slices may have failed.
func (c *Cluster) redundantReplicas(node *core.Node) (replicas []*core.Pod) {
	covered := c.servedWithout(node)
	inService, needed := map[types.UID]bool{}, map[types.UID]bool{}
	for _, s := range c.Slices {
		// The clients of a headless Service address single pods.
		_, headless := s.Labels[core.IsHeadlessService]
		uncovered := slices.ContainsFunc(portsOf(s), func(p servicePort) bool { return !covered[p] })
		repairsItself := s.Labels[discovery.LabelManagedBy] == sliceController

		for _, e := range s.Endpoints {
			inService[podOf(e)] = true
			if headless || uncovered || !repairsItself {
				needed[podOf(e)] = true
			}
		}
	}

	for _, p := range c.podsOn(node.Name) {
		kind, _ := c.Classify(p)
		isReplica := kind == Stateless && c.workloadOf(p).Kind == "Deployment" && p.DeletionTimestamp == nil
		if isReplica && inService[p.UID] && !needed[p.UID] {
			replicas = append(replicas, p)
		}
	}
	return replicas
}

// servedWithout returns the ports that have a ready endpoint on another Node.
//
// The endpoint's pod must be ready too. After a silence of that other Node, a controller with an
// outdated cache may list a withdrawn pod as ready. If it counted, the Service would lose both pods.
func (c *Cluster) servedWithout(node *core.Node) map[servicePort]bool {
	working := map[types.UID]bool{}
	for _, n := range c.Nodes {
		if n.Name == node.Name || !Ready(&n) {
			continue
		}
		for _, p := range c.podsOn(n.Name) {
			working[p.UID] = PodReady(p) && p.DeletionTimestamp == nil
		}
	}

	served := map[servicePort]bool{}
	works := func(e discovery.Endpoint) bool { return isReady(e) && working[podOf(e)] }
	for _, s := range c.Slices {
		if !slices.ContainsFunc(s.Endpoints, works) {
			continue
		}
		for _, port := range portsOf(s) {
			served[port] = true
		}
	}
	return served
}

// servicePort is what needs an endpoint. A Service has separate slices for each address family, and
// for pods that have only some of its named ports.
type servicePort struct {
	namespace, service, name string
	family                   discovery.AddressType
}

// portsOf includes a port without a name, which stands for the whole Service.
func portsOf(s discovery.EndpointSlice) []servicePort {
	port := servicePort{namespace: s.Namespace, service: s.Labels[discovery.LabelServiceName], family: s.AddressType}
	all := []servicePort{port}
	for _, p := range s.Ports {
		if p.Name != nil {
			port.name = *p.Name
			all = append(all, port)
		}
	}
	return all
}

// withdrawEndpoints edits the slices in which the pods still serve.
func (c *Cluster) withdrawEndpoints(w *Withdrawal, pods []*core.Pod) {
	leaving := map[types.UID]bool{}
	for _, p := range pods {
		leaving[p.UID] = true
	}
	mustLeave := func(e discovery.Endpoint) bool { return leaving[podOf(e)] && isServing(e) }

	for i := range c.Slices {
		if !slices.ContainsFunc(c.Slices[i].Endpoints, mustLeave) {
			continue
		}

		s := c.Slices[i].DeepCopy()
		for j, e := range s.Endpoints {
			if mustLeave(e) {
				s.Endpoints[j].Conditions.Ready, s.Endpoints[j].Conditions.Serving = new(false), new(false)
			}
		}
		w.Slices = append(w.Slices, s)
	}
}

// withdrawAPIServer removes the Node from the Service kubernetes, unless it is the only endpoint.
func (c *Cluster) withdrawAPIServer(w *Withdrawal, node *core.Node) {
	i := slices.IndexFunc(c.Slices, func(s discovery.EndpointSlice) bool {
		return s.Namespace == core.NamespaceDefault && s.Name == "kubernetes"
	})
	if i < 0 {
		return
	}
	onNode := func(e discovery.Endpoint) bool {
		return slices.ContainsFunc(e.Addresses, func(a string) bool { return hasAddress(node, a) })
	}

	s := c.Slices[i].DeepCopy()
	s.Endpoints = slices.DeleteFunc(s.Endpoints, onNode)
	if len(s.Endpoints) == 0 {
		return
	}
	w.Dead = addressesOf(node, s.Ports)

	for _, e := range c.Slices[i].Endpoints {
		if onNode(e) {
			w.APIServers = append(w.APIServers, e.Addresses...)
		}
	}
	if len(w.APIServers) > 0 {
		w.Slices = append(w.Slices, s)
	}
}

func addressesOf(n *core.Node, ports []discovery.EndpointPort) (all []netip.AddrPort) {
	for _, a := range n.Status.Addresses {
		for _, p := range ports {
			if ip, err := netip.ParseAddr(a.Address); err == nil && p.Port != nil {
				all = append(all, netip.AddrPortFrom(ip, uint16(*p.Port)))
			}
		}
	}
	return all
}

// podOf returns "" for an endpoint that isn't a pod.
func podOf(e discovery.Endpoint) types.UID {
	if e.TargetRef == nil {
		return ""
	}
	return e.TargetRef.UID
}

// isReady and isServing take a missing condition as true, as Kubernetes does.
func isReady(e discovery.Endpoint) bool { return e.Conditions.Ready == nil || *e.Conditions.Ready }
func isServing(e discovery.Endpoint) bool {
	return e.Conditions.Serving == nil || *e.Conditions.Serving
}
