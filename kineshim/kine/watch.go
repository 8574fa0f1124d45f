package kine

import (
	"context"
	"sync"

	"kineshim/kineshim/engine"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// Watch serves one watch stream, and closes it on the first database failure: kine may have read
// only some of a watch's past events, and doesn't report that. Clients resume from their last
// revision.
func (e *kineEngine) Watch(ws etcdserverpb.Watch_WatchServer) error {
	ctx, cancel := context.WithCancel(ws.Context())
	defer cancel()
	before, failed := e.failures.watch()
	stream := &watchStream{Watch_WatchServer: ws, ctx: ctx, engine: e, before: before,
		progress: progressFilter{wanted: map[int64]bool{}}}
	result := make(chan error, 1)
	// kine's handler may block in a receive until this stream closes.
	err := e.begin(func() {
		err := engine.Unavailable(engine.ErrBroken.Error())
		defer func() { result <- err }()
		err = e.KVServerBridge.Watch(stream)
	})
	if err != nil {
		return err
	}
	select {
	case err := <-result:
		return err
	case <-failed:
		return stream.failed()
	case <-e.failed:
		return engine.Unavailable(engine.ErrBroken.Error())
	case <-e.closed:
		return engine.Unavailable(engine.ErrStopped.Error())
	case <-ctx.Done():
		return ctx.Err()
	}
}

// watchStream is a watch stream that sends nothing that a database failure may have affected.
type watchStream struct {
	etcdserverpb.Watch_WatchServer
	ctx    context.Context
	engine *kineEngine
	before uint64

	sending  sync.Mutex // serializes Send, which Recv also calls
	progress progressFilter
}

// Context is canceled when the stream closes.
func (s *watchStream) Context() context.Context { return s.ctx }

func (s *watchStream) failed() error {
	return engine.Unavailable("the database failed during the watch: " + s.engine.failures.why())
}

// Send checks for failures after the events were read. A failure is counted before kine can see it.
func (s *watchStream) Send(r *etcdserverpb.WatchResponse) error {
	s.sending.Lock()
	defer s.sending.Unlock()
	if err := s.ctx.Err(); err != nil {
		return engine.ContextError(err)
	}
	if err := s.engine.usable(); err != nil {
		return err
	}
	if s.engine.failures.count() != s.before {
		return s.failed()
	}
	if !s.progress.passes(r) {
		return nil
	}
	for _, event := range r.Events {
		if event.Type == mvccpb.DELETE { // kine adds fields of the deleted key, which etcd doesn't
			event.Kv = &mvccpb.KeyValue{Key: event.Kv.Key, ModRevision: event.Kv.ModRevision}
		}
	}
	return s.Watch_WatchServer.Send(r)
}

// Recv rejects requests that kine must not see, and returns the others.
func (s *watchStream) Recv() (*etcdserverpb.WatchRequest, error) {
	for {
		r, err := s.Watch_WatchServer.Recv()
		if err != nil {
			return nil, err
		}
		create := r.GetCreateRequest()
		if create == nil {
			return r, nil
		}
		refusal := checkWatch(create)
		if refusal == nil {
			s.progress.request(create)
			return r, nil
		}
		err = s.Send(&etcdserverpb.WatchResponse{
			Header:  &etcdserverpb.ResponseHeader{Revision: s.engine.acked.Load()},
			WatchId: clientv3.InvalidWatchID, Created: true, Canceled: true, CancelReason: refusal.Error(),
		})
		if err != nil {
			return nil, err
		}
	}
}
