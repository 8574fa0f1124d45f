package kine

import (
	"context"

	"github.com/k3s-io/kine/pkg/server"
)

// kineBackend is kine's backend with etcd's starting point for watches.
type kineBackend struct {
	server.Backend
}

// Watch starts at the next revision if none is given, as etcd does. It also does so for a future
// revision; the bridge drops the events before that one.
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
