package watch

import (
	"errors"

	"kineshim/internal/timers"
	"kineshim/kineshim/membudget"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// maxPrevious limits how many previous values are requested at a time.
const maxPrevious = 1000

// draft is a response before it is sent. Previous values that aren't in memory are read last, once
// there is memory for all of them. Their events don't keep them: the hub's limits don't count them.
type draft struct {
	stream *stream
	batch  *batch
	events []*mvccpb.Event
	// incomplete lists the events that lack a previous value, and wanted those values.
	incomplete []*mvccpb.Event
	wanted     []KeyAt
	// bytes is the size of the response, and unread the part of it that is wanted.
	bytes, unread int
}

// wantsPrevious reports whether an event of the batch must be sent with a previous value. As in
// etcd, an event at the compacted revision has none, which is how Kubernetes detects a watch that
// started too far back.
func (b *batch) wantsPrevious(p *part, e *entry) bool {
	return b.w.prevKV && p.commit.revision > b.compacted && !e.creates()
}

// unreadBytes returns what a previous value that isn't in memory adds to an event.
func (d *draft) unreadBytes(at KeyAt) int { return len(at.Key) + d.stream.hub.source.Size(at) }

// sizeOf returns what a part would add to the response.
func (d *draft) sizeOf(p *part) (bytes int) {
	for _, e := range p.entries {
		if !d.batch.w.wants(e) {
			continue
		}
		if bytes += e.bytes; e.prev == nil && d.batch.wantsPrevious(p, e) {
			bytes += d.unreadBytes(e.before())
		}
	}
	return bytes
}

// add appends an event of a part.
func (d *draft) add(p *part, e *entry) {
	event := &e.plain
	d.bytes += e.bytes
	switch {
	case !d.batch.wantsPrevious(p, e):
	case e.prev != nil:
		event = e.withPrevious()
	default:
		at := e.before()
		event = &mvccpb.Event{Type: e.plain.Type, Kv: e.plain.Kv}
		d.incomplete, d.wanted = append(d.incomplete, event), append(d.wanted, at)
		unread := d.unreadBytes(at)
		d.bytes, d.unread = d.bytes+unread, d.unread+unread
	}
	d.events = append(d.events, event)
}

// send completes and sends the events, if there are any, and empties the draft. continued means
// that more fragments of the same response follow.
func (d *draft) send(revision int64, continued bool) error {
	if len(d.events) == 0 {
		return nil
	}
	s, events := d.stream, d.events
	if len(d.wanted) > 0 {
		if err := membudget.Claim(s.ctx, int64(d.bytes)); err != nil {
			return err
		}
		if err := d.readPrevious(); err != nil {
			return status.Errorf(codes.Unavailable, "etcdserver: watch: read the previous value: %v", err)
		}
	}
	*d = draft{stream: s, batch: d.batch}
	return s.respond(d.batch.w, events, revision, continued)
}

// readPrevious completes the events. While the Source is unavailable, it retries until the stream
// closes.
func (d *draft) readPrevious() error {
	s := d.stream
	for len(d.wanted) > 0 {
		read, err := s.hub.source.Previous(s.ctx, d.wanted[:min(len(d.wanted), maxPrevious)])
		if err != nil {
			if !errors.Is(err, ErrNotNow) || !timers.Sleep(s.ctx, retryDelay) {
				return err
			}
			continue
		}
		for n, kv := range read {
			d.incomplete[n].PrevKv = kv
		}
		d.incomplete, d.wanted = d.incomplete[len(read):], d.wanted[len(read):]
	}
	return nil
}
