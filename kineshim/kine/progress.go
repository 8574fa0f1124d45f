package kine

import (
	"sync"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// progressFilter turns on progress notifications for all watches of a stream, and drops those that
// the client didn't ask for. kine follows only the progress of watches that have them, and answers
// no progress request while the stream has another watch.
type progressFilter struct {
	mu sync.Mutex
	// pending has the client's choice for each watch that kine is yet to confirm. It does so in order.
	pending []bool
	// wanted has the watches whose client asked for notifications.
	wanted map[int64]bool
}

// request changes a request on its way to kine.
func (f *progressFilter) request(r *etcdserverpb.WatchCreateRequest) {
	if r.WatchId != clientv3.AutoWatchID || r.StartRevision < 0 {
		return // kine refuses it
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pending = append(f.pending, r.ProgressNotify)
	r.ProgressNotify = true
}

// passes reports whether the client gets a response.
func (f *progressFilter) passes(r *etcdserverpb.WatchResponse) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case r.WatchId == clientv3.InvalidWatchID || len(r.Events) > 0:
	case r.Canceled:
		delete(f.wanted, r.WatchId)
	case r.Created:
		f.wanted[r.WatchId], f.pending = f.pending[0], f.pending[1:]
	default:
		return f.wanted[r.WatchId] && r.Header.GetRevision() > 0 // kine sends 0 when a watch ends
	}
	return true
}
