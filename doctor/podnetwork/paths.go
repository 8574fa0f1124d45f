package podnetwork

import (
	"context"
	"net/netip"
	"slices"

	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/workloads/kube"
)

const (
	coreDNSLabel = "k8s-app=kube-dns"
	serverLabel  = "node-role.kubernetes.io/control-plane"
	// Flannel describes itself in annotations of its Node.
	flannelPrefix     = "flannel.alpha.coreos.com/"
	backendAnnotation = flannelPrefix + "backend-type"
)

var networkPolicies = kube.Resource{
	API: "/apis/networking.k8s.io/v1", Plural: "networkpolicies", Namespace: meta.NamespaceSystem,
}

// family is an IP family. Flannel connects each one separately.
type family struct {
	name              string
	contains          func(netip.Addr) bool
	addressAnnotation string
	wireGuardPort     int
}

var families = []family{
	{"IPv4", netip.Addr.Is4, flannelPrefix + "public-ip", 51820},
	{"IPv6", netip.Addr.Is6, flannelPrefix + "public-ipv6", 51821},
}

// path is flannel's connection from this server to the other one, in one family.
type path struct {
	family     family
	backend    string
	own, other end
}

// end has a server's addresses in one family.
type end struct {
	node string
	// flannelIP is where flannel receives the other Nodes' traffic. nodeIP is k3s's node-ip, and
	// may be missing.
	flannelIP, nodeIP netip.Addr
	kubeletPort       int
	// pods are its ready CoreDNS pods.
	pods []netip.Addr
}

// findPaths returns the paths that a query can test. If there are none, obstacle says why.
func (c *checker) findPaths(ctx context.Context) (paths []path, obstacle string, err error) {
	self, err := c.k3s.NodeName()
	if err != nil {
		return nil, "", err
	}
	servers, err := kube.List[core.Node](ctx, c.client, kube.Nodes, kube.Selector{Labels: serverLabel})
	if err != nil {
		return nil, "", err
	}
	i := slices.IndexFunc(servers, func(n core.Node) bool { return n.Name == self })
	if i < 0 {
		return nil, "Kubernetes has no server Node named " + self, nil
	}
	own := servers[i]

	policies, err := kube.List[struct{}](ctx, c.client, networkPolicies, kube.Selector{})
	if err != nil {
		return nil, "", err
	}
	if len(policies) > 0 {
		return nil, "a NetworkPolicy in kube-system might drop the query to CoreDNS", nil
	}

	pods, err := kube.List[core.Pod](ctx, c.client, kube.Pods.In(meta.NamespaceSystem),
		kube.Selector{Labels: coreDNSLabel})
	if err != nil {
		return nil, "", err
	}

	obstacle = "no other server's Node is Ready"
	for _, other := range servers {
		if other.Name == self || !nodeIsReady(other) {
			continue
		}

		obstacle = "flannel doesn't run on both servers"
		for _, f := range families {
			p := path{f, own.Annotations[backendAnnotation], f.endAt(own, pods), f.endAt(other, pods)}
			switch {
			case !p.own.flannelIP.IsValid() || !p.other.flannelIP.IsValid():
			case len(p.other.pods) == 0:
				obstacle = other.Name + " has no ready CoreDNS pod of kube-system in the pod network to query"
				if len(p.own.pods) > 0 {
					obstacle += ". This server has one, so doctor on " + other.Name + " can test it"
				}
			default:
				paths = append(paths, p)
			}
		}
	}
	return paths, obstacle, nil
}

func (f family) endAt(n core.Node, pods []core.Pod) end {
	e := end{node: n.Name, kubeletPort: int(n.Status.DaemonEndpoints.KubeletEndpoint.Port)}
	if ip, ok := f.parse(n.Annotations[f.addressAnnotation]); ok {
		e.flannelIP = ip
	}

	for _, a := range n.Status.Addresses {
		if ip, ok := f.parse(a.Address); ok && a.Type == core.NodeInternalIP {
			e.nodeIP = ip
			break
		}
	}

	for _, pod := range pods {
		// Traffic to a pod in the host's network bypasses flannel.
		if pod.Spec.NodeName != n.Name || pod.Spec.HostNetwork || !podIsReady(pod) {
			continue
		}
		for _, a := range pod.Status.PodIPs {
			if ip, ok := f.parse(a.IP); ok {
				e.pods = append(e.pods, ip)
			}
		}
	}
	return e
}

func (f family) parse(address string) (netip.Addr, bool) {
	ip, err := netip.ParseAddr(address)
	return ip, err == nil && f.contains(ip)
}

func nodeIsReady(n core.Node) bool {
	return slices.ContainsFunc(n.Status.Conditions, func(c core.NodeCondition) bool {
		return c.Type == core.NodeReady && c.Status == core.ConditionTrue
	})
}

func podIsReady(p core.Pod) bool {
	return p.DeletionTimestamp == nil && slices.ContainsFunc(p.Status.Conditions, func(c core.PodCondition) bool {
		return c.Type == core.PodReady && c.Status == core.ConditionTrue
	})
}
