package k3sdata

import (
	"slices"
	"strings"
)

// IsNodePassword reports whether a key is the Secret with a node's password.
func IsNodePassword(key string) bool {
	return strings.HasPrefix(key, systemSecretPrefix) && strings.HasSuffix(key, nodePasswordSuffix)
}

// IsServerPassword reports whether a key is the Secret with a server's node password, which makes
// k3s reject a new machine with that name.
func (c *Cluster) IsServerPassword(key string) bool {
	return slices.ContainsFunc(c.Nodes, func(n Node) bool {
		return n.Server && key == systemSecretPrefix+n.Name+nodePasswordSuffix
	})
}

// ForNewServers returns a key's value without what k3s's embedded etcd puts on Nodes, and without the
// old servers' addresses (see staleNode).
func (c *Cluster) ForNewServers(key string, value []byte) []byte {
	name, isNode := strings.CutPrefix(key, nodesPrefix)
	if !isNode {
		return value
	}
	if slices.ContainsFunc(c.Nodes, func(n Node) bool { return n.Server && n.Name == name }) {
		value = withoutAddresses(value)
	}
	return withoutEtcdMarks(value)
}
