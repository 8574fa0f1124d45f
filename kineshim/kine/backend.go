package kine

import (
	"context"

	"github.com/k3s-io/kine/pkg/server"
)

// kineBackend is kine's backend with fixes for the methods that the bridge can't rely on.
type kineBackend struct {
	server.Backend
	engine *kineEngine
}

// CurrentRevision never returns less than an acknowledged write's revision. kine's own counter can
// lag until the next write. The bridge only reports it as progress to watches that have reached it.
func (b *kineBackend) CurrentRevision(ctx context.Context) (int64, error) {
	acked := b.engine.acked.Load()
	current, err := b.Backend.CurrentRevision(ctx)
	return max(current, acked), err
}

// Watch starts at the next revision if none is given, as etcd does. It also does so for a future
// revision, which kine would refuse; the bridge drops the events before that one.
func (b *kineBackend) Watch(ctx context.Context, revision int64) server.WatchResult {
	current, err := b.CurrentRevision(ctx)
	if err != nil {
		events := make(chan server.EventBatch)
		close(events)
		failed := make(chan error, 1)
		failed <- server.ErrGRPCUnhealthy
		return server.WatchResult{Eventc: events, Errorc: failed}
	}
	if revision == 0 || revision > current {
		revision = current + 1
	}
	return b.Backend.Watch(ctx, revision)
}

// Delete fails for a key that doesn't exist. kine reports success without a key, which its bridge
// counts as one deletion, and dereferences if the request has prev_kv.
func (b *kineBackend) Delete(ctx context.Context, key string, revision int64) (int64, *server.KeyValue, bool, error) {
	current, kv, done, err := b.Backend.Delete(ctx, key, revision)
	return current, kv, done && kv != nil, err
}
