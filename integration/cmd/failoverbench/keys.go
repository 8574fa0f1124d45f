package main

import (
	"context"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/benchmark"
	"kineshim/integration/harness/cluster"
)

const (
	keysPrefix = "/registry/keys/"
	valueBytes = 300
	keysWithin = 40 * time.Minute // a million keys at 400 a second
)

// loadKeys creates n keys, and waits until the cluster is armed again and both nodes count them
// all.
func (b *bench) loadKeys(ctx context.Context, n int) error {
	begun := time.Now()
	ctx, cancel := context.WithTimeout(ctx, keysWithin)
	defer cancel()
	primary, err := b.c.WaitPrimary(ctx)
	if err != nil {
		return err
	}
	server, err := benchmark.Dial(b.address(primary))
	if err != nil {
		return err
	}
	defer server.Close()
	fmt.Fprintf(b.out, "load %d keys\n", n)
	err = server.Fill(ctx, n, valueBytes, func(i int) *benchmark.Key {
		return &benchmark.Key{Name: fmt.Sprintf("%sns-%03d/obj-%08d", keysPrefix, i%200, i)}
	})
	if err == nil {
		err = b.c.WaitArmed(ctx)
	}
	for _, node := range cluster.DataNodes {
		if err == nil {
			err = b.countKeys(ctx, node, int64(n))
		}
	}
	if err != nil {
		return fmt.Errorf("load %d keys: %w", n, err)
	}
	b.keys = n
	fmt.Fprintf(b.out, "keys loaded after %.0f s\n", time.Since(begun).Seconds())
	return nil
}

// countKeys checks that the node counts them all.
func (b *bench) countKeys(ctx context.Context, node string, n int64) error {
	server, err := benchmark.Dial(b.address(node))
	if err != nil {
		return err
	}
	defer server.Close()
	answer, err := server.KV(0).Range(ctx, &etcdserverpb.RangeRequest{Key: []byte(keysPrefix),
		RangeEnd: []byte(clientv3.GetPrefixRangeEnd(keysPrefix)), CountOnly: true})
	if err == nil && answer.Count != n {
		err = fmt.Errorf("%s counts %d", node, answer.Count)
	}
	return err
}
