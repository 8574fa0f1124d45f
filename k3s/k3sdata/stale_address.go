package k3sdata

import (
	"context"
	"fmt"
	"net"
	"slices"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/k3s/k3sconfig"
)

// staleNode returns the Node of k if this machine lacks its first address; otherwise nil.
//
// k3s's network policy controller exits on such a Node, before its cloud controller has won the
// election and can correct it. The kubelet sets addresses only on a Node that has none.
func (c *Cluster) staleNode(k k3sconfig.Server) (*Node, error) {
	name, err := k.NodeName()
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(c.Nodes, func(n Node) bool { return n.Name == name && len(n.Addresses) > 0 })
	if i < 0 || k.Enabled("disable-network-policy") {
		return nil, nil
	}
	local, err := net.InterfaceAddrs()
	if err != nil {
		return nil, fmt.Errorf("list this machine's addresses: %w", err)
	}
	address := net.ParseIP(c.Nodes[i].Addresses[0])
	for _, a := range local {
		if own, ok := a.(*net.IPNet); ok && own.IP.Equal(address) {
			return nil, nil
		}
	}
	return &c.Nodes[i], nil
}

// ClearStaleAddress removes the addresses from the Node of k, if k3s would exit because of them. It
// returns the first one; "" if nothing has changed. If that was only down, the kubelet restores it.
func ClearStaleAddress(ctx context.Context, kv etcdserverpb.KVClient, k k3sconfig.Server) (string, error) {
	c, err := Read(ctx, kv)
	if err != nil {
		return "", err
	}
	n, err := c.staleNode(k)
	if n == nil {
		return "", err
	}
	if err := replace(ctx, kv, n.stored, withoutAddresses(n.stored.Value)); err != nil {
		return "", err
	}
	return n.Addresses[0], nil
}
