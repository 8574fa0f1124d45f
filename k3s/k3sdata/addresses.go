package k3sdata

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
)

const podsPrefix = "/registry/pods/"

// Field numbers, from Kubernetes' generated.proto files.
const (
	nodeSpec     = 2
	specPodCIDR  = 1
	specPodCIDRs = 7
	podStatus    = 3
	statusPhase  = 1
	statusPodIPs = 12
	podIPAddress = 1
)

// addressAnnotations have a Node's addresses, separated by commas. On a machine with several interfaces,
// the pod network may use another one than the Node's status shows.
var addressAnnotations = []string{
	"k3s.io/internal-ip", "k3s.io/external-ip", "alpha.kubernetes.io/provided-node-ip",
	"flannel.alpha.coreos.com/public-ip", "flannel.alpha.coreos.com/public-ipv6",
}

// Addresses returns the IP addresses of all Nodes and pods, and the Nodes' pod ranges as prefixes. They
// aren't validated. With an error, it returns those that it could read.
//
// The ranges cover a pod before its status has an address. The pods' own addresses are for network
// plugins that ignore the ranges, such as Calico and Cilium.
func Addresses(ctx context.Context, kv etcdserverpb.KVClient) ([]string, error) {
	ofNodes, nodesErr := collect(ctx, kv, nodesPrefix, nodeAddresses)
	ofPods, podsErr := collect(ctx, kv, podsPrefix, podAddresses)
	return append(ofNodes, ofPods...), cmp.Or(nodesErr, podsErr)
}

// collect extracts values from each readable object below a prefix.
func collect(
	ctx context.Context, kv etcdserverpb.KVClient, prefix string, extract func(message) []string,
) (all []string, _ error) {
	found, err := get(ctx, kv, prefix)
	for _, one := range found {
		err = cmp.Or(err, checkReadable(string(one.Key), one.Value))
		all = append(all, extract(object(one.Value))...)
	}
	return all, err
}

func nodeAddresses(node message) []string {
	status := node.first(nodeStatus).entries(statusAddresses)
	all := slices.Concat(status["InternalIP"], status["ExternalIP"])

	annotations := node.first(objectMetadata).entries(metaAnnotations)
	for _, name := range addressAnnotations {
		for _, list := range annotations[name] {
			all = append(all, strings.Split(list, ",")...)
		}
	}

	node.first(nodeSpec).each(func(number protowire.Number, _, content message) {
		if number == specPodCIDR || number == specPodCIDRs {
			all = append(all, string(content))
		}
	})
	return all
}

func podAddresses(pod message) (all []string) {
	status := pod.first(podStatus)
	if phase := string(status.first(statusPhase)); phase == "Succeeded" || phase == "Failed" {
		return nil // its address has been released
	}

	status.each(func(number protowire.Number, _, content message) {
		if number == statusPodIPs {
			all = append(all, string(content.first(podIPAddress)))
		}
	})
	return all
}
