package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc"

	"kineshim/integration/harness/audit"
	"kineshim/integration/harness/cluster"
	"kineshim/integration/harness/clusterload"
)

// All these kinds of client work in every round. Their names are those of the endpoints in the
// record.
const (
	// clientSurvivor uses the node that survives, like the k3s on its host.
	clientSurvivor = "survivor"
	// clientStruck uses the node that fails. It gets no response while that process is dead or
	// frozen.
	clientStruck = "struck"
	// clientBoth has the addresses of both, among which etcd's client balances.
	clientBoth = "both"
)

var clientNames = []string{clientSurvivor, clientStruck, clientBoth}

// workersOf is how many workers each kind of client has, besides one that renews a lease. Most use
// the surviving node.
var workersOf = map[string]int{clientSurvivor: 8, clientStruck: 4, clientBoth: 4}

// clients are etcd clients as Kubernetes uses them, one for all workers of a kind.
type clients struct {
	byNode clusterload.Clients // and clientBoth
	// nodes are the nodes' names, and clientBoth, by kind of client.
	nodes  map[string]string
	failed map[string]*attempts // by kind of client
}

// attempts counts failed attempts. etcd's client retries refused reads by itself, so its caller
// sees fewer errors.
type attempts struct{ reads, writes atomic.Int64 }

// intercept runs below the retries of etcd's client, so it sees every attempt.
func (a *attempts) intercept(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn,
	invoke grpc.UnaryInvoker,
	opts ...grpc.CallOption) error {
	err := invoke(ctx, method, req, reply, cc, opts...)
	switch {
	case err == nil || errors.Is(ctx.Err(), context.Canceled):
	case strings.HasSuffix(method, "/Range"):
		a.reads.Add(1)
	default:
		a.writes.Add(1)
	}
	return err
}

// dialClients makes a client of each kind.
func dialClients(c *cluster.Cluster, struck string) (*clients, error) {
	survivor := cluster.Other(struck)
	out := &clients{byNode: clusterload.Clients{}, failed: map[string]*attempts{},
		nodes: map[string]string{clientSurvivor: survivor, clientStruck: struck, clientBoth: clientBoth}}
	for name, node := range out.nodes {
		urls := []string{c.ClientURL(survivor), c.ClientURL(struck)}
		if name != clientBoth {
			urls = []string{c.ClientURL(node)}
		}
		out.failed[name] = &attempts{}
		client, err := audit.DialAll(urls, grpc.WithChainUnaryInterceptor(out.failed[name].intercept))
		if err != nil {
			return nil, errors.Join(fmt.Errorf("client %s: %w", name, err), out.byNode.Close())
		}
		out.byNode[node] = client
	}
	return out, nil
}

// load is the work of all clients.
func (c *clients) load() audit.Load {
	l := audit.Load{Timeout: requestWithin, Think: think, RenewEvery: renewEvery}
	for _, name := range clientNames {
		endpoint := audit.Endpoint{Name: name, KV: c.byNode[c.nodes[name]]}
		for range workersOf[name] {
			l.Endpoints = append(l.Endpoints, endpoint)
		}
		l.Renewers = append(l.Renewers, endpoint)
	}
	l.Workers = len(l.Endpoints)
	return l
}
