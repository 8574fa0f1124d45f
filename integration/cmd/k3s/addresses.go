package main

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"
)

const (
	addressAnnotation = "k3s.io/internal-ip"
	cloudTaint        = "node.cloudprovider.kubernetes.io/uninitialized"
	// The cloud controller waits for its predecessor's lease, and then updates addresses periodically.
	cloudLease       = 15 * time.Second
	cloudUpdateEvery = time.Minute
)

// address returns the first internal address; "" if there is none.
func (n node) address() string {
	for _, a := range n.Status.Addresses {
		if a.Type == "InternalIP" {
			return a.Address
		}
	}
	return ""
}

func requireLocal(address string) error {
	ln, err := net.Listen("tcp", net.JoinHostPort(address, "0"))
	if err != nil {
		return fmt.Errorf("failed to find interface with specified node ip: %w", err)
	}
	return ln.Close()
}

// checkFamilies fails unless node-ip has the address families of cluster-cidr.
func (c config) checkFamilies() error {
	addresses, networks := c.list("node-ip"), c.list("cluster-cidr")
	sameFamily := func(a, b string) bool { return strings.Contains(a, ":") == strings.Contains(b, ":") }
	if len(addresses) > 0 && len(networks) > 0 && !slices.EqualFunc(addresses, networks, sameFamily) {
		return fmt.Errorf("cluster-cidr: %v and node-ip: %v, must share the same IP version", networks, addresses)
	}
	return nil
}

// startNetworkPolicy stops the server if the machine lacks the address of its Node.
func (s *server) startNetworkPolicy(own node) (started bool) {
	if own.address() == "" || s.config.last("disable-network-policy") == "true" {
		return false
	}
	if err := requireLocal(own.address()); err != nil {
		s.fail(fmt.Errorf("unable to initialize network policy controller: %w", err))
	}
	return true
}

// initializeNode removes the taint with which a kubelet waits for the cloud controller.
func initializeNode(ctx context.Context, a *api, n node) error {
	taints := slices.DeleteFunc(slices.Clone(n.Spec.Taints), func(t object) bool { return t["key"] == cloudTaint })
	if len(taints) == len(n.Spec.Taints) {
		return nil
	}
	return a.do(ctx, "PATCH", "/api/v1/nodes/"+n.Metadata.Name, object{
		"metadata": object{"resourceVersion": n.Metadata.ResourceVersion}, "spec": object{"taints": taints},
	}, nil)
}

// updateAddress gives a Node the address that its k3s has last announced, as the cloud controller does.
func updateAddress(ctx context.Context, a *api, n node) error {
	announced := n.Metadata.Annotations[addressAnnotation]
	if announced == "" || announced == n.address() {
		return nil
	}
	addresses := []object{{"type": "InternalIP", "address": announced}, {"type": "Hostname", "address": n.Metadata.Name}}
	return a.do(ctx, "PATCH", "/api/v1/nodes/"+n.Metadata.Name+"/status",
		object{"status": object{"addresses": addresses}}, nil)
}
