package watch

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// progress returns the notification that a watcher, or the whole stream, has received everything up
// to a revision.
func progress(id, revision int64) *pb.WatchResponse {
	return &pb.WatchResponse{Header: &pb.ResponseHeader{Revision: revision}, WatchId: id}
}

// events sends a batch in as few responses as the size limit allows. It splits a commit only into
// fragments, for a watcher that accepts them, and sends nothing if no event passes the watcher's
// filters.
func (s *stream) events(b batch) error {
	limit := s.hub.responseBytes
	if b.w.fragment {
		limit = max(limit, 2*PageBytes)
	}
	d := draft{stream: s, batch: &b}
	for i := range b.parts {
		p := &b.parts[i]
		if len(d.events) > 0 && d.bytes+d.sizeOf(p) > limit {
			if err := d.send(b.parts[i-1].commit.revision, false); err != nil {
				return err
			}
		}
		begun := false // fragments of the response have been sent, with this commit's revision
		for _, e := range p.entries {
			if !b.w.wants(e) {
				continue
			}
			if b.w.fragment && d.unread > s.hub.responseBytes {
				if err := d.send(p.commit.revision, true); err != nil {
					return err
				}
				begun = true
			}
			d.add(p, e)
		}
		if begun {
			if err := d.send(p.commit.revision, false); err != nil {
				return err
			}
		}
	}
	return d.send(b.through, false)
}

// respond sends events, in fragments if the watcher asked for them. Nothing else may be sent
// between the fragments of a response: clientv3 would lose it.
func (s *stream) respond(w *watcher, events []*mvccpb.Event, revision int64, continued bool) error {
	w.quiet = false
	if !w.fragment {
		r := progress(w.id, revision)
		r.Events = events
		return s.deliver(r)
	}
	for len(events) > 0 {
		r := progress(w.id, revision) // each needs its own header, which the sender may fill in
		r.Fragment = true
		n := fragment(r, events, s.hub.responseBytes+fragmentOverhead)
		r.Events, r.Fragment = events[:n:n], n < len(events) || continued
		if err := s.deliver(r); err != nil {
			return err
		}
		events = events[n:]
	}
	return nil
}

// fragment returns how many of the events, at least one, fit into a response below a limit in
// bytes.
func fragment(empty *pb.WatchResponse, events []*mvccpb.Event, limit int) int {
	bytes := proto.Size(empty)
	for i, e := range events {
		size := proto.Size(e)
		if bytes += 1 + protowire.SizeVarint(uint64(size)) + size; bytes >= limit && i > 0 {
			return i
		}
	}
	return len(events)
}
