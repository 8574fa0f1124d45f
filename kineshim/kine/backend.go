package kine

import (
	"context"
	"sync"

	"github.com/k3s-io/kine/pkg/server"
)

// kineBackend is kine's backend with fixes for the methods that the bridge can't rely on.
type kineBackend struct {
	server.Backend
	engine *kineEngine

	mu      sync.Mutex // guards the fields below
	synced  int64      // the poll loop has reached this revision
	target  int64      // the highest revision that was asked for
	syncing bool       // a goroutine waits for target
	changed chan struct{}
}

func newKineBackend(inner server.Backend, e *kineEngine) *kineBackend {
	return &kineBackend{Backend: inner, engine: e, changed: make(chan struct{})}
}

// CurrentRevision never returns less than an acknowledged write's revision. kine's own counter can
// lag until the next write. The bridge only reports it as progress after WaitForSyncTo.
func (b *kineBackend) CurrentRevision(ctx context.Context) (int64, error) {
	acked := b.engine.acked.Load()
	current, err := b.Backend.CurrentRevision(ctx)
	return max(current, acked), err
}

// Watch starts at the next revision if none is given, as etcd does. kine would replay the whole
// history.
func (b *kineBackend) Watch(ctx context.Context, key, end string, revision int64) server.WatchResult {
	if revision > 0 {
		return b.Backend.Watch(ctx, key, end, revision)
	}
	current, err := b.CurrentRevision(ctx)
	if err != nil {
		events := make(chan []*server.Event)
		close(events)
		failed := make(chan error, 1)
		failed <- server.ErrGRPCUnhealthy
		return server.WatchResult{Events: events, Errorc: failed}
	}
	return b.Backend.Watch(ctx, key, end, current+1)
}

// WaitForSyncTo blocks until the poll loop has reached a revision or the engine closes. kine's
// implementation can't be interrupted, and every progress report waits in it. Here one goroutine
// waits on behalf of all, so at most one leaks. If the engine has closed, the revision wasn't
// reached, but the report that follows is never sent (see watchStream.Send).
func (b *kineBackend) WaitForSyncTo(revision int64) {
	for {
		b.mu.Lock()
		if b.synced >= revision {
			b.mu.Unlock()
			return
		}
		b.target = max(b.target, revision)
		if !b.syncing {
			b.syncing = true
			go b.sync()
		}
		changed := b.changed
		b.mu.Unlock()
		select {
		case <-changed:
		case <-b.engine.closed:
			return
		}
	}
}

// sync waits until the highest requested revision is reached. If the poll loop exits first, this is
// the goroutine that Close can't stop.
func (b *kineBackend) sync() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.synced < b.target {
		target := b.target
		b.mu.Unlock()
		b.Backend.WaitForSyncTo(target)
		b.mu.Lock()
		b.synced = target
		close(b.changed)
		b.changed = make(chan struct{})
	}
	b.syncing = false
}
