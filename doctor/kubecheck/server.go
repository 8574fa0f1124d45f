// Package kubecheck has doctor's checks of the Kubernetes distribution on this server: whether k3s
// or k0s can start with kineshim as its datastore, and whether DNS and ingress survive a failover.
package kubecheck

import (
	"context"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/internal/config"
)

// The names of the groups of checks.
const (
	DatastoreCheck = "k3s's datastore"
	K0sCheck       = "k0s's datastore"
	AddonsCheck    = "DNS and ingress"
	VIPCheck       = "virtual addresses"
)

// k3s's unit, its configuration file, and the directory of its embedded etcd.
const (
	K3sUnit   = "k3s.service"
	K3sConfig = "/etc/rancher/k3s/config.yaml"
	K3sEtcd   = "/var/lib/rancher/k3s/server/db/etcd"
)

// KeysOf connects to the etcd API on a node's control socket.
type KeysOf func(ctx context.Context, socket string) (kv etcdserverpb.KVClient, done func(), err error)

// Server is what the checks know about this server.
type Server struct {
	Config config.Node
	// Root is the directory below which k3s's and k0s's files are.
	Root string
	// Serving means that the datastore is available, through KeysOf.
	Serving bool
	KeysOf  KeysOf
}
